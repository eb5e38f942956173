"""Delete the flow aggregator's APIService when the aggregator's Namespace is deleted.

Kubernetes cannot finish deleting any Namespace while an APIService is unavailable. An owner reference does
not help, because the owning Namespace is stuck too. The aggregator cannot do it, because it loses its
ServiceAccount together with the Namespace.
"""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from apis.flow import standin
from client.errors import ApiError, ConnectionFailed
from client.informer import Informer
from client.reflector import Reflector
from client.resources import API_SERVICES
from client.rest import RestClient
from controller.features.installation.namespaces import namespace_metadata
from controller.features.installation.standin import is_available
from runtime import log
from runtime.backoff import Backoff
from runtime.health import Severity
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

NAME = standin.API_SERVICE
POLL_SECONDS = 5.0  # between checks of the Namespace while the aggregator is unavailable


class _Unavailable(NamedTuple):
    resource_version: str
    namespace: str


def _read_unavailable(raw: bytes | msgspec.Raw) -> _Unavailable | None:
    document = msgspec.json.decode(raw)
    if replaced := standin.replaced_service(document):
        return _Unavailable(document["metadata"]["resourceVersion"], replaced.namespace)
    namespace = (document.get("spec", {}).get("service") or {}).get("namespace")
    if not namespace or is_available(document):
        return None
    return _Unavailable(document["metadata"]["resourceVersion"], namespace)


class OrphanCollector:
    """Deletes the flow aggregator's APIService once its Namespace is terminating or gone.

    Run ``watch`` and ``run`` concurrently. Neither returns.
    """

    def __init__(self, client: RestClient) -> None:
        self._client = client
        self._unavailable = Informer("APIService", _read_unavailable)
        self._loop = ReconcileLoop(
            "orphaned-apiservice",
            self._reconcile,
            expected=(ApiError, ConnectionFailed),
            backoff=Backoff(POLL_SECONDS, POLL_SECONDS),
            severity=Severity.WARNING,
        )
        self._unavailable.on_change(self._loop.trigger)

    async def watch(self) -> None:
        selector = f"metadata.name={NAME}"
        await Reflector(self._client, API_SERVICES.path(), self._unavailable, field_selector=selector).run()

    async def run(self) -> None:
        await self._loop.run()

    async def _reconcile(self) -> None:
        service = self._unavailable.objects.get(NAME)
        self._loop.cooldown = POLL_SECONDS if service else 0
        if service:
            await self._delete_if_orphaned(service)
            self._loop.trigger()

    async def _delete_if_orphaned(self, service: _Unavailable) -> None:
        namespace = await namespace_metadata(self._client, service.namespace)
        if namespace is None or namespace.get("deletionTimestamp"):
            options = {"preconditions": {"resourceVersion": service.resource_version}}
            await self._client.delete(API_SERVICES.path(NAME), options)
            logger.info(
                "Deleted the APIService %s, because the Namespace %s was deleted", NAME, service.namespace
            )
