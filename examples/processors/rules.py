"""A processor that raises an alert for each log line that reports an error."""

from quorate_broker.processors import Output, Record

SEVERITIES = {"error": "warning", "critical": "critical", "fatal": "critical"}


def alert(record: Record) -> Output | None:
    line = record.json()
    severity = SEVERITIES.get(line.get("level", "").lower())
    if severity is None:
        return None
    service = line.get("service", "unknown")
    value = {
        "severity": severity,
        "service": service,
        "message": line["message"],
        "source": f"{record.topic}/{record.partition}/{record.offset}",
    }
    return Output(value, key=service)
