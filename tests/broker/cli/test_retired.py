"""`quorate retired read` while only the Admin API of a broker answers."""

from quorate_broker.cli.connection.admin import Admin
from quorate_broker.cli.connection.session import Session
from quorate_broker.cli.output import CommandError


def test_reading_says_how_to_do_without_the_kafka_api(quorate, monkeypatch):
    def refuse(*_):
        raise CommandError("cannot reach the brokers")

    logs = [{"topic": "t", "partition": index, "start_offset": 0} for index in range(2)]
    monkeypatch.setattr(Session, "_open_kafka", refuse)
    monkeypatch.setattr(Admin, "_send", lambda *_: {"logs": logs})
    failed = quorate("retired read 1 groups --brokers 127.0.0.1:1 --admin 127.0.0.1:1", code=1)
    assert "t/1 is incomplete: cannot reach the brokers" in failed
    assert failed.count("give --admin without --brokers") == 1
