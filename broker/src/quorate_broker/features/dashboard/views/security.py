"""The signed-in user, and the cluster's users, ACLs and quotas."""

from __future__ import annotations

from quorate_broker.core.security.acls import AclFilter
from quorate_broker.core.security.principal import ANONYMOUS, Operation, ResourceType
from quorate_broker.core.wire.messages import describe_client_quotas, scram_credentials
from quorate_broker.features.dashboard.sign_on.sessions import Sessions
from quorate_broker.features.dashboard.user import User, check
from quorate_broker.features.dashboard.views.listing import Json, Listing
from quorate_broker.interfaces.web import switches
from quorate_broker.shared import config
from quorate_broker.shared.pacing import finish, paced

MECHANISMS = {1: "SCRAM-SHA-256", 2: "SCRAM-SHA-512"}


async def session(user: User, query: Listing) -> Json:
    """Return what this user may do, and the addresses of the other brokers' dashboards."""
    context, client = user.context, user.client
    ports = {}
    if user.may(Operation.DESCRIBE):
        await user.survey.counters.get()
        ports = user.survey.admin_ports
    creates_topics = context.authorizer.grants_any(client, Operation.CREATE, ResourceType.TOPIC)
    return {
        "user": None if client.principal == ANONYMOUS else client.principal.name,
        "accepts_credentials": Sessions(context).has_users,
        "broker": context.me,
        "changes_refusal": switches.find_refusal(
            context.settings, client.principal, switches.DASHBOARD_CHANGES
        ),
        "has_registry": user.registry_refusal is None,
        "may_describe": user.may(Operation.DESCRIBE),
        "may_describe_configs": user.may(Operation.DESCRIBE_CONFIGS),
        "may_alter": user.may_change and user.may(Operation.ALTER),
        "may_create": user.may_change and (creates_topics or user.may(Operation.CREATE)),
        "others": {
            one.node_id: str(config.Address(one.rpc_host, ports[one.node_id]))
            for one in user.view.overview().members
            if one.node_id in ports and one.node_id != context.me
        },
    }


async def list_users(user: User, query: Listing) -> Json:
    request = scram_credentials.DescribeUserScramCredentialsRequest(users=None)
    response = await user.send(request, scram_credentials.DescribeUserScramCredentialsResponse)
    check(response.error_code, response.error_message)
    rows = [
        {
            "name": one.user,
            "mechanisms": ", ".join(MECHANISMS[each.mechanism] for each in one.credential_infos),
            "groups": ", ".join(user.context.image.acls.groups_by_user.get(one.user, ())),
        }
        async for one in paced(sorted(response.results, key=lambda one: one.user))
    ]
    return query.select(rows, "name", "groups")


async def list_acls(user: User, query: Listing) -> Json:
    user.require(Operation.DESCRIBE)  # as in DescribeAcls
    rows = [
        {
            "principal": one.principal,
            "permission": one.permission.name,
            "operation": one.operation.name,
            "resource": one.resource.name,
            "pattern": one.pattern.name,
            "name": one.name,
            "host": one.host,
        }
        async for one in paced(await finish(user.context.image.acls.select_in_steps(AclFilter())))
    ]
    return query.select(rows, "principal", "name") | {"mode": user.view.security().authorizer}


async def list_quotas(user: User, query: Listing) -> Json:
    request = describe_client_quotas.DescribeClientQuotasRequest()
    response = await user.send(request, describe_client_quotas.DescribeClientQuotasResponse)
    check(response.error_code, response.error_message)
    rows = [
        {"entity": ", ".join(map(_name, entry.entity)), "quota": one.key, "value": one.value}
        async for entry in paced(response.entries or ())
        for one in entry.values
    ]
    return query.select(rows, "entity", "quota")


def _name(entity: describe_client_quotas.EntityData) -> str:
    if entity.entity_name is None:
        return f"each {entity.entity_type}"
    return f"{entity.entity_type} {entity.entity_name}"
