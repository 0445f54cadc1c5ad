"""Former names of loggers, which `log.loggers` still accepts.

A new logger is named after its module. Settings and log queries depend on logger names, so a module
that is moved keeps its old logger name. It does so by passing the old name to `logging.getLogger`
as a literal.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

_NODE: Final = "quorate_broker.node"
_NET: Final = "quorate_broker.net"

MOVED: Final[Mapping[str, str]] = {
    f"{_NET}.accepting": f"{_NET}.acceptor",
    f"{_NET}.complaints": f"{_NET}.rate_limited_log",
    f"{_NET}.dialling": f"{_NET}.dialer",
    f"{_NET}.exchange": f"{_NET}.rpc_requests",
    f"{_NET}.leftovers": f"{_NET}.orphaned_requests",
    f"{_NODE}.events": f"{_NODE}.partition_events",
    f"{_NODE}.formation": f"{_NODE}.membership.formation",
    f"{_NODE}.housekeeping": f"{_NODE}.maintenance.log_maintenance",
    f"{_NODE}.listening": f"{_NODE}.config_publisher",
    f"{_NODE}.member": f"{_NODE}.broker",
    f"{_NODE}.recovery": f"{_NODE}.replicas.quorum_recovery",
    f"{_NODE}.registration": f"{_NODE}.membership.registration",
    f"{_NODE}.remembered": f"{_NODE}.config_cache",
    f"{_NODE}.reports": f"{_NODE}.event_log",
    f"{_NODE}.room": f"{_NODE}.maintenance.disk_space",
    f"{_NODE}.shelf": f"{_NODE}.replicas.replica_manager",
    f"{_NODE}.slow_disk": f"{_NODE}.maintenance.slow_disk",
    f"{_NODE}.steering": f"{_NODE}.membership.membership_reconciler",
    f"{_NODE}.told": f"{_NODE}.pod_info",
}


def current_name(name: str) -> str:
    """Return the current name of a logger, given its current or former name."""
    return MOVED.get(name, name)
