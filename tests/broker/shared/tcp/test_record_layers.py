"""The extension's TLS records and OpenSSL's are the same to OpenSSL at the other end."""

import asyncio
import contextlib
import os
import random
import ssl
import weakref
from asyncio.subprocess import PIPE

import pytest

from quorate_broker.shared.config.tls_files import TlsFiles
from quorate_broker.shared.tcp import record_layers, tls
from quorate_broker.shared.tcp.record_layers import NativeRecords, allow_native_records
from quorate_testkit.broker.certificates import Authority
from quorate_testkit.broker.tls_records import DAMAGED_RECORD, has_close_notify
from quorate_testkit.waiting import until

both_layers = pytest.mark.parametrize(
    "is_native",
    [False, pytest.param(True, marks=pytest.mark.needs("extension"))],
    ids=["OpenSSL", "native"],
)
LINE = random.Random(1).randbytes(1_500).hex().encode()


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("ca"))


@pytest.fixture(scope="module")
def identity(authority):
    return authority.issue("server")


def repeat_each_byte(data):
    """The result does not depend on how the stream is split into reads."""
    return b"".join(bytes([byte]) * 20 for byte in data)


class Echo(asyncio.Protocol):
    """Sends back each byte that it gets twenty times."""

    def __init__(self):
        self.failures, self.is_native, self.is_lost = [], None, False

    def connection_made(self, transport):
        self.transport, self.is_native = transport, isinstance(transport._records, NativeRecords)

    def data_received(self, data):
        self.transport.write(repeat_each_byte(data))

    def connection_lost(self, error):
        self.is_lost = True


@contextlib.asynccontextmanager
async def echoing(identity, is_native):
    """Yields the protocol and the port."""
    echo, files = Echo(), TlsFiles(str(identity.certificate), str(identity.key))
    report = lambda _, reason: echo.failures.append(reason)  # noqa: E731
    server = tls.TlsServer("test", files, report, is_native=is_native)
    loop = asyncio.get_running_loop()
    listening = await loop.create_server(lambda: server.accept(echo), "127.0.0.1", 0)
    async with asyncio.timeout(60), listening:
        yield echo, listening.sockets[0].getsockname()[1]


@pytest.mark.needs("extension")
async def test_openssl_takes_memory_only_during_the_handshake(identity, monkeypatch):
    sessions = []
    wrap_bio = ssl.SSLContext.wrap_bio

    def wrap(*arguments):
        sessions.append(weakref.ref(session := wrap_bio(*arguments)))
        return session

    monkeypatch.setattr(ssl.SSLContext, "wrap_bio", wrap)
    async with echoing(identity, is_native=True) as (echo, port):
        _, silent = await asyncio.open_connection("127.0.0.1", port)
        client = await start_client(port)
        await check_echo(client)
        assert [session() for session in sessions] == [None]
        await end(client, echo)
        silent.close()


async def start_client(port, *options):
    command = ["openssl", "s_client", "-quiet", "-no_ign_eof", "-connect", f"127.0.0.1:{port}"]
    return await asyncio.create_subprocess_exec(
        *command, *options, stdin=PIPE, stdout=PIPE, stderr=PIPE
    )


async def check_echo(client):
    client.stdin.write(LINE)
    assert await client.stdout.readexactly(20 * len(LINE)) == repeat_each_byte(LINE)


def measure_key_log(echo):
    return os.fstat(record_layers._key_logs[echo.transport.get_extra_info("sslcontext")]).st_size


async def end(client, echo):
    await client.communicate(b"")
    await until(lambda: echo.is_lost)
    assert (client.returncode, echo.failures) == (0, [])


@both_layers
@pytest.mark.parametrize(
    "suite", ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"]
)
def test_a_client_pads_its_records_and_updates_both_keys(identity, tmp_path, suite, is_native):
    messages = tmp_path / "messages"
    options = ["-ciphersuites", suite, "-record_padding", "512", "-msg", "-msgfile", messages]

    async def main():
        async with echoing(identity, is_native) as (echo, port):
            client = await start_client(port, *options)
            await check_echo(client)
            for command in (b"K\n", b"k\n", b"K\n"):  # K asks for an update in return
                client.stdin.write(command)
                await client.stderr.readuntil(b"KEYUPDATE")
                await check_echo(client)
            await end(client, echo)
            assert echo.is_native == is_native

    asyncio.run(main())
    updates = [line[:3] for line in messages.read_text().splitlines() if "KeyUpdate" in line]
    assert updates == [">>>", "<<<", ">>>", ">>>", "<<<"]


@pytest.mark.needs("linux")
@pytest.mark.parametrize(
    "options",
    [["-tls1_2"], ["-maxfraglen", "512"], ["-max_send_frag", "512", "-alpn", ",".join("a" * 400)]],
    ids=["TLS 1.2", "short records", "a hello in two records"],
)
async def test_openssl_keeps_what_the_extension_cannot_continue(identity, options):
    async with echoing(identity, is_native=True) as (echo, port):
        client = await start_client(port, *options)
        await check_echo(client)
        await end(client, echo)
        assert echo.is_native is False


@pytest.mark.needs("extension")
async def test_a_resumed_session_goes_on_natively_and_no_secret_stays_in_the_key_log(
    identity, tmp_path, monkeypatch
):
    were_resumed = []
    end_handshake = record_layers.OpenSslRecords.end_handshake

    def record_session(records):
        were_resumed.append(records.ssl.session_reused)
        return end_handshake(records)

    monkeypatch.setattr(record_layers.OpenSslRecords, "end_handshake", record_session)
    async with echoing(identity, is_native=True) as (echo, port):
        for option in ("-sess_out", "-sess_in"):
            echo.is_lost = False
            client = await start_client(port, option, tmp_path / "session")
            await check_echo(client)
            await end(client, echo)
            assert echo.is_native
        assert were_resumed == [False, True]
        assert measure_key_log(echo) == 0


@pytest.mark.needs("linux")
async def test_key_updates_that_openssl_handles_leave_nothing_in_the_key_log(identity):
    async with echoing(identity, is_native=True) as (echo, port):
        client = await start_client(port, "-maxfraglen", "512")
        await check_echo(client)
        client.stdin.write(b"K\n")
        await client.stderr.readuntil(b"KEYUPDATE")
        await check_echo(client)
        await end(client, echo)
        assert measure_key_log(echo) == 0


@both_layers
def test_a_changed_record_ends_the_connection_with_the_reason(authority, identity, is_native):
    async def main():
        async with echoing(identity, is_native) as (echo, port):
            context = ssl.create_default_context(cafile=authority.certificate)
            reader, writer = await asyncio.open_connection("localhost", port, ssl=context)
            writer.write(b"a")
            assert await reader.readexactly(20) == b"a" * 20
            os.write(writer.get_extra_info("socket").fileno(), DAMAGED_RECORD)
            with pytest.raises(ssl.SSLError, match="ALERT_BAD_RECORD_MAC"):
                await reader.read()
            await until(lambda: echo.is_lost)
            writer.transport.abort()
            assert echo.failures == ["a TLS record is damaged"]

    asyncio.run(main())


@both_layers
@pytest.mark.parametrize("how", ["close", "abort"])
def test_a_connection_ends_with_close_notify(authority, identity, how, is_native):
    async def main():
        async with echoing(identity, is_native) as (echo, port):
            context = ssl.create_default_context(cafile=authority.certificate)
            reader, writer = await asyncio.open_connection("localhost", port, ssl=context)
            client = writer.get_extra_info("ssl_object")
            await until(lambda: echo.is_native is not None)
            echo.transport.write(b"last")
            getattr(echo.transport, how)()
            assert await reader.read() == b"last"
            assert has_close_notify(client)
            writer.close()

    asyncio.run(main())


@both_layers
def test_a_client_that_does_not_read_its_alert_is_disconnected(
    authority, identity, is_native, monkeypatch
):
    async def main():
        async with echoing(identity, is_native) as (echo, port):
            context = ssl.create_default_context(cafile=authority.certificate)
            _, writer = await asyncio.open_connection("localhost", port, ssl=context)
            await until(lambda: echo.is_native is not None)
            echo.transport.write(bytes(50 << 20))
            await until(lambda: echo.transport._tcp_is_full)
            os.write(writer.get_extra_info("socket").fileno(), DAMAGED_RECORD)
            await until(lambda: echo.is_lost)
            writer.transport.abort()

    monkeypatch.setattr(tls, "LINGER_S", 0.01)
    asyncio.run(main())


@pytest.mark.needs("extension")
async def test_a_client_that_only_updates_its_keys_is_disconnected(identity):
    async with echoing(identity, is_native=True) as (echo, port):
        client = await start_client(port)
        await check_echo(client)
        for _ in range(33):
            client.stdin.write(b"k\n")
            await client.stderr.readuntil(b"KEYUPDATE")
        assert b"alert unexpected message" in await client.stderr.read()
        await client.communicate(b"")
        assert echo.failures == ["too many empty TLS records or key updates in a row"]


@pytest.mark.needs("extension")
def test_both_ends_ignore_the_secrets_of_other_connections(authority, identity, monkeypatch):
    take_secrets = record_layers.OpenSslRecords._take_secrets
    lines = [f"{end}_TRAFFIC_SECRET_0 {'ab' * 32} {'cd' * 48}\n" for end in ("CLIENT", "SERVER")]
    others = "".join(lines * 20).encode()

    def take_among_others(records, key_log):
        os.pwrite(key_log, others + os.pread(key_log, 1 << 16, 0) + others, 0)
        take_secrets(records, key_log)

    async def main():
        async with echoing(identity, is_native=True) as (echo, port):
            context, taker = ssl.create_default_context(cafile=authority.certificate), Taker()
            address = ("localhost", port)
            await tls.connect(taker, allow_native_records(context), address, lambda _: None, print)
            taker.transport.write(b"a")
            await until(lambda: taker.taken or taker.is_lost)
            assert (taker.taken, taker.is_native, echo.is_native) == (b"a" * 20, True, True)
            taker.transport.close()
            await until(lambda: echo.is_lost)

    monkeypatch.setattr(record_layers.OpenSslRecords, "_take_secrets", take_among_others)
    asyncio.run(main())


class Taker(Echo):
    taken = b""

    def data_received(self, data):
        self.taken += data


@both_layers
def test_a_client_reads_behind_the_session_tickets_of_its_server(authority, identity, is_native):
    async def main():
        async with echoing(identity, is_native=False) as (echo, port):
            context, taker = ssl.create_default_context(cafile=authority.certificate), Taker()
            context = allow_native_records(context) if is_native else context
            await tls.connect(taker, context, ("localhost", port), lambda _: None, print)
            taker.transport.write(b"a" * 40_000)
            await until(lambda: len(taker.taken) >= 800_000)
            taker.transport.close()
            await until(lambda: echo.is_lost)
            assert (taker.taken, taker.is_native, echo.failures) == (b"a" * 800_000, is_native, [])

    asyncio.run(main())


class Lender(asyncio.BufferedProtocol):
    """Takes a few bytes, and asks for the offer while more have arrived."""

    def __init__(self):
        self.buffer, self.offered = bytearray(10), None

    def get_buffer(self, sizehint):
        return self.buffer

    def connection_made(self, transport):
        self.transport = transport

    def buffer_updated(self, nbytes):
        self.offered = self.transport.offer()[1]
        self.transport.lend()
        self.transport.pause_reading()


@pytest.mark.needs("extension")
async def test_an_offer_has_all_that_has_arrived_and_was_not_passed_on(authority, identity):
    async with echoing(identity, is_native=False) as (echo, port):
        context, lender = ssl.create_default_context(cafile=authority.certificate), Lender()
        address = ("localhost", port)
        await tls.connect(lender, allow_native_records(context), address, lambda _: None, print)
        await until(lambda: echo.is_native is False)
        echo.transport.write(b"behind the")  # session tickets
        await until(lambda: lender.offered == b"")
        records = echo.transport._records.encrypt(100 * LINE[:2_000])
        lender.transport.endpoint.received[: len(records)] = records
        lender.transport.resume_reading()
        lender.transport.buffer_updated(len(records))
        assert lender.buffer + lender.offered == 100 * LINE[:2_000]
        lender.transport.abort()
        await until(lambda: echo.is_lost)
