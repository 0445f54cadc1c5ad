"""Routes the Kafka requests of `quorate` to the right broker, and retries them.

The connections, the authentication and the codecs are those of the HTTP Proxy. Commands are
sequential, so the methods block, and the event loop runs only during a call.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Any, TypeVar

from quorate_broker.cli.connection.retrying import TemporaryError, retry
from quorate_broker.cli.connection.target import Address, Target
from quorate_broker.cli.output import CommandError
from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.proxy import kafka_connection, sign_in
from quorate_broker.proxy.kafka_connection import KafkaConnection
from quorate_broker.security.sasl import AuthenticationFailed, CheckPassword, CheckToken
from quorate_broker.wire.messages import find_coordinator, metadata
from quorate_broker.wire.messages.metadata import MetadataResponsePartition, MetadataResponseTopic

T = TypeVar("T")
CLIENT_ID = "quorate-cli"
ELECTION_PAUSES_S = (0.05, 0.15, 0.3, 0.5, 1.0)
RESPONSE_S = 15.0
BROKER_TIMEOUT_MS = 10_000
"""The `timeout_ms` field of requests. It is shorter than RESPONSE_S, so that the broker can report
why a request timed out before the command stops waiting."""
NOT_ALLOWED = "use other credentials, or ask an administrator for an ACL (`quorate acls create`)"
_STOP_MEMBERS = "the group has members, so stop its consumers first"
_ADVICE = {
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: NOT_ALLOWED,
    ErrorCode.GROUP_AUTHORIZATION_FAILED: NOT_ALLOWED,
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: NOT_ALLOWED,
    ErrorCode.TOPIC_ALREADY_EXISTS: "choose another name, or add --if-not-exists",
    ErrorCode.GROUP_ID_NOT_FOUND: "`quorate groups` lists the groups",
    ErrorCode.NON_EMPTY_GROUP: _STOP_MEMBERS,
    ErrorCode.UNKNOWN_MEMBER_ID: _STOP_MEMBERS,
    ErrorCode.MESSAGE_TOO_LARGE: "raise max.message.bytes with `quorate topics alter`",
    ErrorCode.SECURITY_DISABLED: "enable authorization on the brokers first",
}


def check(what: str, *results: Any) -> None:
    """Raise an error if one of these parts of a response has an error code."""
    for result in results:
        if result.error_code:
            code = ErrorCode(result.error_code)
            detail = (getattr(result, "error_message", "") or "").rstrip(".")
            text = f"cannot {what}: " + (f"{detail} ({code.name})" if detail else code.name)
            if code.retriable:
                raise TemporaryError(text)
            raise CommandError(f"{text}; {_ADVICE[code]}" if code in _ADVICE else text)


class _ForwardingLoop(asyncio.SelectorEventLoop):
    """Opens all connections, including aiokafka's, through forwarded ports."""

    def __init__(self, forward: Callable[[Address], Address]) -> None:
        super().__init__()
        self._forward = forward

    async def create_connection(
        self, protocol_factory: Any, host: Any = None, port: Any = None, **more: Any
    ) -> Any:
        if more.get("sock"):  # it is already connected, for example to the schema worker
            return await super().create_connection(protocol_factory, **more)
        if more.get("ssl"):
            more.setdefault("server_hostname", host)
        local = await asyncio.to_thread(self._forward, Address(host, port))
        return await super().create_connection(protocol_factory, *local, **more)


class Kafka:
    """The Kafka API of a cluster. All methods raise CommandError."""

    def __init__(self, target: Target, timeout_s: float) -> None:
        self.target = target
        self.timeout_s = timeout_s
        self.mechanism = ""
        """The SASL mechanism that the brokers have accepted."""
        self.brokers: dict[int, Address] = {}
        """The live brokers, according to the latest metadata."""
        forward = target.forward
        self.runner = asyncio.Runner(
            loop_factory=(lambda: _ForwardingLoop(forward)) if forward else None
        )
        self._connections: dict[Address, KafkaConnection] = {}
        self._responsive: list[Address] = []
        self._leaders: dict[str, dict[int, int]] = {}

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()
        self.runner.close()

    def retry(self, attempt: Callable[[], T]) -> T:
        return retry(attempt, self.timeout_s)

    def call(
        self,
        what: str,
        request: object,
        version: int,
        results: Callable[[Any], Iterable[Any]] = lambda response: [response],
        group: str = "",
    ) -> Any:
        """Send a request to any broker, or to the coordinator of `group`, and return the response.

        `results` selects the parts of the response whose error codes must be zero.
        """

        def attempt() -> Any:
            if group:
                found = self._ask_any(find_coordinator.FindCoordinatorRequest(key=group), 3)
                check(what, found)
                response = self.ask(Address(found.host, found.port), request, version)
            else:
                response = self._ask_any(request, version)
            check(what, *results(response))
            return response

        return self.retry(attempt)

    def call_leaders(
        self,
        what: str,
        topic: str,
        partitions: Iterable[int],
        send: Callable[[Address, list[int]], dict[int, Any]],
    ) -> dict[int, Any]:
        """Call `send` for each leader with its partitions, and retry the failed partitions."""
        wanted = sorted(partitions)
        done: dict[int, Any] = {}

        def attempt() -> None:
            if topic not in self._leaders:
                self.topic(topic)
            leaders = self._leaders.pop(topic)  # a failure discards the cached leaders
            by_leader: dict[int, list[int]] = {}
            for index in wanted:
                if index not in done:
                    by_leader.setdefault(leaders.get(index, -1), []).append(index)
            for leader, indexes in by_leader.items():
                if leader not in self.brokers:
                    raise TemporaryError(f"cannot {what}: partition {indexes[0]} has no leader")
                results = send(self.brokers[leader], indexes)
                done.update({index: one for index, one in results.items() if not one.error_code})
                check(what, *results.values())
            self._leaders[topic] = leaders

        self.retry(attempt)
        return done

    def metadata(self, names: Sequence[str] | None = None) -> metadata.MetadataResponse:
        """Describe these topics, or all. No topic is created automatically."""
        topics = None if names is None else [metadata.MetadataRequestTopic(name=n) for n in names]
        request = metadata.MetadataRequest(topics=topics, allow_auto_topic_creation=False)
        found: metadata.MetadataResponse = self.call("read the metadata", request, 9)
        self.brokers = {one.node_id: Address(one.host, one.port) for one in found.brokers}
        return found

    def topics(self, names: Sequence[str]) -> Sequence[MetadataResponseTopic]:
        """Describe these topics. If a partition has no leader, wait briefly for its election."""
        found = self.metadata(names).topics
        for pause_s in ELECTION_PAUSES_S:
            if all(one.leader_id >= 0 for topic in found for one in topic.partitions):
                break
            time.sleep(pause_s)
            found = self.metadata(names).topics
        return found

    def topic(self, name: str) -> list[MetadataResponsePartition]:
        """Return the partitions of a topic, in order."""
        (found,) = self.topics([name])
        if found.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise CommandError(
                f"there is no topic {name!r}; "
                "`quorate topics` lists the topics, and `quorate topics create` creates one"
            )
        check(f"describe topic {name!r}", found)
        self._leaders[name] = {one.partition_index: one.leader_id for one in found.partitions}
        return sorted(found.partitions, key=lambda one: one.partition_index)

    def partitions(self, topic: str, wanted: Sequence[int] = ()) -> list[int]:
        """Return the wanted partitions, or all partitions of the topic."""
        count = len(self.topic(topic))
        if wanted and max(wanted) >= count:
            raise CommandError(
                f"topic {topic!r} has no partition {max(wanted)}: use 0 to {count - 1}"
            )
        return sorted(set(wanted) or range(count))

    def ask(self, address: Address, request: object, version: int) -> Any:
        """Send one request to one broker. Raises TemporaryError if the broker does not respond."""
        limit_s = min(RESPONSE_S, self.timeout_s)
        # The task returns nothing, because asyncio.Runner would call repr() on a large result.
        responses = []

        async def exchange() -> None:
            async with asyncio.timeout(limit_s):
                if address not in self._connections or not self._connections[address].is_open:
                    await self._connect(address)
                responses.append(await self._connections[address].ask(request, version))

        try:
            if self.target.forward:
                # Start kubectl before connecting, because kubectl may take longer to start than the
                # connection timeout allows.
                self.target.forward(address)
            self.runner.run(exchange())
        except KafkaError as error:
            raise TemporaryError(error.message) from None
        except TimeoutError:
            raise TemporaryError(f"broker at {address}: no response in {limit_s:g} s") from None
        except OSError as error:
            raise TemporaryError(f"broker at {address}: {error}") from None
        return responses[0]

    def _ask_any(self, request: object, version: int) -> Any:
        """Try the known brokers in turn, and return the first response.

        If no broker has ever responded, the options are probably wrong, so the error is permanent.
        """
        failures = []
        known = [*self._responsive, *self.target.addresses, *self.brokers.values()]
        for address in dict.fromkeys(known):
            try:
                response = self.ask(address, request, version)
            except TemporaryError as error:
                failures.append(error)
            else:
                self._responsive = [address]
                return response
        if self._responsive:
            raise failures[0]
        advice = (
            "check that the broker is running, or choose a cluster with --brokers, --cluster"
            " or --profile"
        )
        if self._connections or "TLS" in str(failures[0]):
            advice = "check that the port, --tls, --cacert, --cert and --user match the listener"
        elif self.target.forward:
            advice = "check the pods with `kubectl quorate status`"
        raise CommandError(f"cannot connect: {failures[0]}; {advice}")

    async def _connect(self, address: Address) -> None:
        login, failures = self.target.login, []
        credential: sign_in.Credential = CheckPassword(login.user, os.fsencode(login.password))
        if login.token_file:
            credential = CheckToken(login.read_token())
        known = self.mechanism or login.mechanism
        for mechanism in [known] if known else sign_in.mechanisms_for(credential):
            connection = await kafka_connection.connect(address, self.target.tls, CLIENT_ID)
            self._connections[address] = connection
            if not login.user and not login.token_file:
                return
            try:
                await sign_in.sign_in(connection, credential, mechanism, os.urandom(18).hex())
            except AuthenticationFailed as error:
                connection.close()
                failures.append(error)
            except BaseException:
                connection.close()
                raise
            else:
                self.mechanism = mechanism
                return
        options = "--token-file" if login.token_file else "--user, the password and --mechanism"
        raise CommandError(f"cannot authenticate at {address}: {failures[0]}; check {options}")
