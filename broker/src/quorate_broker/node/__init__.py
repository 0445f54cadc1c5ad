"""One running broker: this package builds its parts, starts them and stops them.

`main` defines the startup order. `broker` wires the parts together after the broker has joined a
cluster. The Kafka API accesses the broker through `context`, and the Admin API through `view`. Each
package here is one part of the broker; start with `replicas` and `metadata`.
"""

from quorate_broker.node.main import run

__all__ = ["run"]
