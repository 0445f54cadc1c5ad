"""The call with which a broker forwards an HTTP consumer's request to another broker.

Every broker imports this module at its start, to serve the call. Read next: `on_broker`.
"""

from __future__ import annotations

import msgspec

from quorate_broker.features.proxy.consumers.calls import Call, Reply
from quorate_broker.interfaces.net.peers.calls import Method
from quorate_broker.runtime.replicas.forwarded_appends import Sender


class Forwarded(msgspec.Struct, frozen=True):
    """A request, and the client that the sending broker has admitted."""

    sender: Sender
    call: Call


FORWARD = Method[Forwarded, Reply]("proxy-consumer")
