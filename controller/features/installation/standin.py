"""Serve the discovery of flow.antrea.io while the flow aggregator is down (see ``apis.flow.standin``).

The APIService is changed and not deleted, so that Helm and GitOps tools still own it, and no daemon needs the
right to create one.
"""

from __future__ import annotations

from typing import NoReturn

import msgspec

from apis.flow import standin
from apis.flow.query import GROUP, VERSION
from apiserver import errors
from apiserver.endpoints import Endpoint
from apiserver.request import Context
from apiserver.resources import Object, ResourceInfo
from apiserver.server import ApiServer
from client.errors import ApiError, ConnectionFailed
from client.informer import Informer
from client.reflector import Reflector
from client.resources import API_SERVICES
from client.rest import RestClient
from runtime import log
from runtime.health import Severity
from runtime.loopclock import loop_time
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

GRACE_SECONDS = 30.0  # for an aggregator that is starting or restarting
_OWN = "v1beta1.system.antrea.io"  # has this controller's Service and CA bundle
_MANAGER = "antrea-controller"  # Kubernetes takes it from the User-Agent
_FLOWS = ResourceInfo(
    group=GROUP,
    version=VERSION,
    plural="flows",
    kind="Flow",
    namespaced=True,
    verbs=("list", "watch"),
    unlisted_verbs=("watch",),
)


class _NoAggregator(Endpoint):
    async def list(self, ctx: Context) -> NoReturn:
        raise errors.unavailable("flow-aggregator is not running, or kube-apiserver cannot reach it")

    watch = list


def _read(raw: bytes | msgspec.Raw) -> Object | None:
    document: Object = msgspec.json.decode(raw)
    return document if document["metadata"]["name"] in (standin.API_SERVICE, _OWN) else None


def is_available(api_service: Object) -> bool:
    conditions = api_service.get("status", {}).get("conditions") or ()
    return any(each["type"] == "Available" and each["status"] == "True" for each in conditions)


class StandIn:
    """Every replica runs ``watch``, and the leader also ``run``. Neither returns."""

    def __init__(self, client: RestClient, leader: RestClient, server: ApiServer) -> None:
        self._client, self._leader, self._server = client, leader, server
        self._services = Informer("APIService", _read)
        self._down_since: float | None = None  # None unless the APIService names an unavailable aggregator
        self._loop = ReconcileLoop(
            "flow-stand-in", self._reconcile, expected=(ApiError, ConnectionFailed), severity=Severity.WARNING
        )
        self._services.on_change(self._on_change)

    async def watch(self) -> None:
        await Reflector(self._client, API_SERVICES.path(), self._services).run()

    async def run(self) -> None:
        await self._loop.run()

    def _on_change(self) -> None:
        """Serve the group during the grace period already, because kube-apiserver caches a missing one."""
        flows = self._services.objects.get(standin.API_SERVICE, {})
        allowed = (flows.get("metadata", {}).get("annotations") or {}).get(standin.ALLOWED) == "true"
        replaced = standin.replaced_service(flows)
        if replaced or not allowed or is_available(flows):
            self._down_since = None
        elif self._down_since is None:
            self._down_since = loop_time()
        if not replaced and self._down_since is None:
            self._server.unregister(GROUP, VERSION, _FLOWS.plural)
        elif not self._server.registry.has_group(GROUP):
            self._server.register(_NoAggregator(_FLOWS))
        self._loop.trigger_now()

    async def _reconcile(self) -> float | None:
        flows, own = (self._services.objects.get(name) for name in (standin.API_SERVICE, _OWN))
        if not flows or not own:
            return None
        spec = {key: own["spec"].get(key) for key in ("service", "caBundle")}
        if standin.replaced_service(flows):
            if any(flows["spec"].get(key) != value for key, value in spec.items()):
                await self._patch(flows, {}, spec)
            else:
                await self._disown(flows)
        elif self._down_since is not None:
            if (left := self._down_since + GRACE_SECONDS - loop_time()) > 0:
                return left
            saved = msgspec.json.encode(flows["spec"]["service"]).decode()
            await self._patch(flows, {"annotations": {standin.SAVED: saved}}, spec)
            logger.warning("flow-aggregator is unavailable; serving the discovery of %s for it", GROUP)
        return None

    async def _disown(self, flows: Object) -> None:
        """Give up the changed fields, so that a server-side apply of the manifests meets no conflict."""
        managers = flows["metadata"].get("managedFields") or []
        others = [each for each in managers if each.get("manager") != _MANAGER]
        if others and others != managers:
            await self._patch(flows, {"managedFields": others}, {})

    async def _patch(self, flows: Object, metadata: Object, spec: Object) -> None:
        metadata = metadata | {"resourceVersion": flows["metadata"]["resourceVersion"]}
        await self._leader.patch(API_SERVICES.path(standin.API_SERVICE), {"metadata": metadata, "spec": spec})
