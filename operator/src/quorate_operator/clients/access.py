"""Selects the Kubernetes cluster and the credentials that the operator and its framework (kopf)
use.

    --kubeconfig FILE                    the given file
    in a pod                             the mounted token, which is reread regularly because
                                         it is replaced about every hour
    outside a pod, with KUBECONFIG       the file in that variable
    outside a pod, without KUBECONFIG    ~/.kube/config, and only with --yes

`--yes` is required because the default kubeconfig may point at a production cluster. An operator
that is started for a local test must not manage that cluster by accident.
"""

from __future__ import annotations

import dataclasses
import datetime
import pathlib
from collections.abc import Mapping
from typing import Final

import kopf
import yaml
from kubernetes.aio import client, config
from kubernetes.aio.config.config_exception import ConfigException

from quorate_operator.settings import KubeTarget

TOKEN_LIFE: Final = datetime.timedelta(minutes=5)
"""The interval at which kopf rereads the token. Kubernetes rotates the token long before it
expires, so this interval is short enough.
"""
OWN_NAMESPACE: Final = pathlib.Path("/var/run/secrets/kubernetes.io/serviceaccount/namespace")
DEFAULT_FILE: Final = "~/.kube/config"


class NoAccess(Exception):
    """No Kubernetes cluster was found, or the choice was ambiguous; the message says which."""


@dataclasses.dataclass(frozen=True, slots=True)
class Target:
    """A Kubernetes cluster, and the namespace of this process in it."""

    configuration: client.Configuration
    what: str
    """A description for messages: the kubeconfig file and context, or the pod's own cluster."""
    namespace: str
    """The namespace of the pod, or of the kubeconfig context."""
    inside: bool
    """Whether this process runs as a pod in the cluster."""


async def find(reach: KubeTarget, environ: Mapping[str, str]) -> Target:
    """Finds the cluster to manage.

    Raises NoAccess if no cluster is configured. Also raises NoAccess if the default kubeconfig
    would be used without --yes.
    """
    if environ.get("KUBERNETES_SERVICE_HOST") and not reach.is_flag:
        return _load_in_cluster()
    file = reach.kubeconfig or DEFAULT_FILE
    target = await _load_kubeconfig(file, reach.context)
    if not (reach.kubeconfig or reach.confirmed):
        raise NoAccess(
            f"this would act on {target.what}; "
            f"add --yes to do so, or name another file with --kubeconfig or KUBECONFIG"
        )
    return target


async def configuration(environ: Mapping[str, str]) -> client.Configuration:
    """Like `find`, but uses the kubeconfig file in the variable KUBECONFIG."""
    return (await find(KubeTarget(kubeconfig=environ.get("KUBECONFIG", "")), environ)).configuration


def _load_in_cluster() -> Target:
    found = client.Configuration()
    try:
        config.load_incluster_config(client_configuration=found)  # type: ignore[no-untyped-call]
    except ConfigException as error:
        raise NoAccess(f"no Kubernetes cluster to connect to: {error}") from error
    try:
        namespace = OWN_NAMESPACE.read_text(encoding="utf-8").strip()
    except OSError:
        namespace = ""
    return Target(found, f"the cluster that this pod runs in, {found.host}", namespace, inside=True)


async def _load_kubeconfig(file: str, context: str) -> Target:
    found = client.Configuration()
    try:
        loader = await config.load_kube_config(  # type: ignore[no-untyped-call]
            file, context=context or None, client_configuration=found
        )
        chosen = loader.current_context
    except (ConfigException, OSError, yaml.YAMLError, TypeError, AttributeError) as error:
        why = " ".join(str(error).split())
        raise NoAccess(
            f"no Kubernetes cluster to connect to: {why} ({file}); set KUBECONFIG or --kubeconfig"
        ) from error
    what = f"{found.host} (context {chosen['name']!r} of {file})"
    namespace = chosen["context"].get("namespace") or "default"
    return Target(found, what, namespace, inside=False)


def connection(found: client.Configuration, now: datetime.datetime) -> kopf.ConnectionInfo:
    """Converts a configuration for kopf, with the current token."""
    if found.refresh_api_key_hook is not None:
        found.refresh_api_key_hook(found)
    scheme, _, token = str(found.api_key.get("BearerToken", "")).rpartition(" ")
    return kopf.ConnectionInfo(
        server=found.host,
        ca_path=found.ssl_ca_cert,
        insecure=not found.verify_ssl,
        certificate_path=found.cert_file,
        private_key_path=found.key_file,
        scheme=scheme.capitalize() or ("Bearer" if token else None),
        token=token or None,
        proxy_url=found.proxy or None,
        expiration=now + TOKEN_LIFE,
    )
