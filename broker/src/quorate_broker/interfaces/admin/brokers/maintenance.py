"""Maintenance mode: a broker transfers partition leadership before it is restarted.

The restart then does not disturb clients. The progress is reported as `maintenance_status` in
/v1/brokers. Read next: `runtime.membership.maintenance_mode`.
"""

from __future__ import annotations

from starlette.requests import Request

from quorate_broker.core.metadata import commands
from quorate_broker.interfaces.admin import shapes
from quorate_broker.interfaces.admin.context import AdminView
from quorate_broker.interfaces.admin.http import responses
from quorate_broker.interfaces.admin.http.openapi import Endpoint


def routes(view: AdminView) -> list[Endpoint]:
    async def change(request: Request) -> None:
        node_id = request.path_params.get("id", view.settings.node_id)
        await _set_mode(view, node_id, request.method == "PUT")

    async def own(request: Request) -> responses.Maintenance:
        return shapes.maintenance(statuses(view).get(view.settings.node_id))

    return [
        Endpoint(
            "PUT /v1/brokers/{id:int}/maintenance", change, "Start a broker's maintenance mode"
        ),
        Endpoint(
            "DELETE /v1/brokers/{id:int}/maintenance", change, "End a broker's maintenance mode"
        ),
        Endpoint("GET /v1/maintenance", own, "Get the progress of this broker's maintenance mode"),
        Endpoint("PUT /v1/maintenance", change, "Start this broker's maintenance mode"),
        Endpoint("DELETE /v1/maintenance", change, "End this broker's maintenance mode"),
    ]


async def _set_mode(view: AdminView, node_id: int, maintenance: bool) -> None:
    """Begin or end maintenance mode, and wait until this broker's metadata shows the change."""
    await view.controller(commands.MaintainBroker(node_id, maintenance))
    await view.wait_until_applied(lambda image: (node_id in image.maintenance) == maintenance)


def statuses(view: AdminView) -> shapes.Statuses:
    """Return the status of each broker in maintenance mode."""
    return {
        member.node_id: view.maintenance_status(member.node_id)
        for member in view.overview().members
        if member.in_maintenance
    }
