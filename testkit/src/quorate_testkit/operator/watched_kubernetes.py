"""A fake Kubernetes API with watches and discovery, enough to run the whole operator with kopf.

Pods of a StatefulSet exist immediately. `trouble` may answer a request instead of the API, so that
a test can inject errors and disconnects.

Read next: `fake_kubernetes.py`, which stores the objects.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import json
from collections.abc import Callable
from typing import Any, Final

from aiohttp import web

from quorate_operator.clients import kube
from quorate_testkit.operator.fake_kubernetes import FakeKubernetes, Request, Response

Json = dict[str, Any]
BOOKMARK_S: Final = 50.0


def kubeconfig(server: str, namespace: str = "") -> Json:
    """A kubeconfig with one context, `it`."""
    context = {"cluster": "it", "user": "it", "namespace": namespace}
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "it",
        "contexts": [{"name": "it", "context": context}],
        "clusters": [{"name": "it", "cluster": {"server": server}}],
        "users": [{"name": "it", "user": {"token": "none"}}],
    }


class WatchedKubernetes(FakeKubernetes):
    """A fake API server with watches, discovery, and pods that exist immediately."""

    def __init__(self, *, runs_pods: bool = True) -> None:
        super().__init__()
        self._runs_pods = runs_pods
        self.changed = asyncio.Event()
        """Set on every change of an object, and when a watch starts."""
        self.requests: collections.Counter[str] = collections.Counter()
        self.trouble: Callable[[web.Request], web.Response | None] = lambda _: None
        """Returns a response that is sent instead of the API's, or None."""
        self._watchers: set[tuple[str, asyncio.Queue[Json]]] = set()
        self._pod_numbers: dict[tuple[str, str], int] = {}
        self.store.watchers.append(self._changed)

    @property
    def watched(self) -> bool:
        """Whether a client watches BrokerClusters."""
        return any(plural == "brokerclusters" for plural, _ in self._watchers)

    def send(self, plural: str, event: Json) -> None:
        """Sends an event to all watches of this kind."""
        for watched, queue in self._watchers:
            if watched == plural:
                queue.put_nowait(event)

    def end_watches(self) -> None:
        """Ends all watches, as an API server does when it shuts down."""
        for plural, _ in list(self._watchers):
            self.send(plural, {})

    def _changed(self, what: str, key: tuple[str, str, str], found: Json) -> None:
        self.changed.set()
        for plural, queue in self._watchers:
            if plural == key[0]:
                queue.put_nowait({"type": what, "object": _with_type_meta(key[0], found)})
        if key[0] == "statefulsets" and "status" not in found:
            asyncio.get_running_loop().call_soon(self._run, key, found)

    def _run(self, key: tuple[str, str, str], workload: Json) -> None:
        """Does the work of the StatefulSet controller and the kubelets."""
        spec, (_, namespace, name) = workload["spec"], key
        generation = workload["metadata"]["generation"]
        workload["status"] = {"updateRevision": "r1", "observedGeneration": generation}
        self.store.touched(key)
        for ordinal in range(spec["replicas"] if self._runs_pods else 0):
            self._make(namespace, f"{name}-{ordinal}", spec)

    def _make(self, namespace: str, pod: str, spec: Json) -> None:
        template = spec["template"]
        for claim in spec.get("volumeClaimTemplates", []):
            size = claim["spec"]["resources"]["requests"]["storage"]
            metadata = {**claim["metadata"], "name": f"data-{pod}", "namespace": namespace}
            bound = {"phase": "Bound", "capacity": {"storage": size}}
            body = {"metadata": metadata, "spec": dict(claim["spec"]), "status": bound}
            self.put("persistentvolumeclaims", body)
        metadata = {
            "name": pod,
            "namespace": namespace,
            "labels": {**template["metadata"]["labels"], "controller-revision-hash": "r1"},
            "annotations": dict(template["metadata"].get("annotations", {})),
        }
        number = self._pod_numbers.setdefault((namespace, pod), len(self._pod_numbers) + 1)
        status: Json = {
            "podIP": f"127.1.{number >> 8}.{number & 255}",
            "conditions": [{"type": "Ready", "status": "True"}],
        }
        self.put("pods", {"metadata": metadata, "spec": template["spec"], "status": status})

    async def _handle(self, request: web.Request) -> web.StreamResponse:
        refused = self.trouble(request)
        if refused is not None:
            return refused
        if request.path.strip("/").count("/") < 3 and not request.query:
            steps = request.path.strip("/").split("/")
            found = _discovery(steps)
            if found is not None:
                return web.json_response(found)
            if len(steps) < 3:
                return web.json_response({"message": "no such group"}, status=404)
        plural = request.path.rstrip("/").rpartition("/")[2]
        if request.query.get("watch"):
            self.requests["WATCH"] += 1
            return await self._watch(request, plural)
        self.requests[request.method] += 1
        return await super()._handle(request)

    async def _watch(self, request: web.Request, plural: str) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        await response.prepare(request)
        entry = (plural, asyncio.Queue[Json]())
        for missed in self._since(plural, int(request.query.get("resourceVersion", "0"))):
            entry[1].put_nowait({"type": "MODIFIED", "object": _with_type_meta(plural, missed)})
        self._watchers.add(entry)
        self.changed.set()
        try:
            with contextlib.suppress(ConnectionError, TimeoutError):
                async with asyncio.timeout(float(request.query.get("timeoutSeconds", "60"))):
                    while True:
                        event = await self._next(entry[1])
                        if not event:
                            return response
                        await response.write(json.dumps(event).encode() + b"\n")
        finally:
            self._watchers.discard(entry)
        return response

    def _get(self, plural: str, namespace: str, name: str, request: Request) -> Response:
        if name or namespace or request.headers["Accept"] == kube.METADATA:
            return super()._get(plural, namespace, name, request)
        items = [_with_type_meta(plural, one) for one in self.store.some(plural, "", "")]
        metadata = {"resourceVersion": str(self._version)}
        return 200, {"items": items, "metadata": metadata}

    @property
    def _version(self) -> int:
        """The version of the latest write."""
        return max(map(_version_of, self.objects.values()), default=0)

    def _since(self, plural: str, version: int) -> list[Json]:
        """Objects written after that version; deletions are not recorded."""
        found = self.store.some(plural, "", "")
        return [one for one in found if _version_of(one) > version]

    async def _next(self, events: asyncio.Queue[Json]) -> Json:
        """The next event, or a bookmark after a minute, as the API server sends it."""
        try:
            async with asyncio.timeout(BOOKMARK_S):
                return await events.get()
        except TimeoutError:
            metadata = {"resourceVersion": str(self._version)}
            return {"type": "BOOKMARK", "object": {"metadata": metadata}}


def _version_of(found: Json) -> int:
    return int(found["metadata"]["resourceVersion"])


def _with_type_meta(plural: str, found: Json) -> Json:
    version, kind = next((v, k) for k, (v, p) in kube.KINDS.items() if p == plural)
    return {"apiVersion": version, "kind": kind, **found}


def _discovery(steps: list[str]) -> Json | None:
    """The API groups and resources, as requested by `kubectl api-resources`."""
    kinds = {**kube.KINDS, "Namespace": ("v1", "namespaces")}  # kopf needs this kind to watch
    versions = {version for version, _ in kinds.values()}
    match steps:
        case ["api"]:
            return {"versions": ["v1"]}
        case ["apis"]:
            groups = sorted(version for version in versions if "/" in version)
            return {"groups": [_group(version) for version in groups]}
        case ["api", version]:
            pass
        case ["apis", group, number]:
            version = f"{group}/{number}"
        case _:
            return None
    resources = [
        {
            "name": plural,
            "singularName": kind.lower(),
            "kind": kind,
            "namespaced": True,
            "verbs": ["get", "list", "watch", "patch", "create", "delete"],
        }
        for kind, (where, plural) in kinds.items()
        if where == version
    ]
    return {"groupVersion": version, "resources": resources} if resources else None


def _group(version: str) -> Json:
    name, _, number = version.partition("/")
    group_version = {"groupVersion": version, "version": number}
    return {"name": name, "versions": [group_version], "preferredVersion": group_version}
