"""Publish the CA bundle to a ConfigMap, the APIServices and the webhook configurations.

Objects labeled ``app=antrea,served-by=antrea-controller`` get a patch of only their caBundle (Antrea v2.7,
"CA publisher"). A missing ConfigMap is created. A missing APIService is only reported, because one without a
backend blocks all Namespace deletion.

Watches restore an overwritten bundle within a second or two. A full resync runs every two minutes.
"""

from __future__ import annotations

import asyncio
import base64
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import Any

import msgspec

from apiserver.dynamiccertificates.profile import CONTROLLER, Profile
from apiserver.dynamiccertificates.wake import Wake
from client.controller import CA_KEY
from client.errors import ApiError, ConnectionFailed
from client.reflector import Reflector
from client.resources import (
    API_SERVICES,
    CONFIG_MAPS,
    CUSTOM_RESOURCE_DEFINITIONS,
    MUTATING_WEBHOOKS,
    VALIDATING_WEBHOOKS,
    Resource,
)
from client.rest import JSON_PATCH, RestClient
from runtime import log
from runtime.backoff import Backoff
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop, Retry

logger = log.get("controller.publication")

LABELS = CONTROLLER.selector
PERIOD = 120.0  # seconds
CALM = 0.1  # debounce in seconds, because changes come in bursts

Document = dict[str, Any]
Patch = list[Document]
Amend = Callable[[Document, str], Patch]  # returns the patch that sets the bundle; empty if already set


def _api_service(document: Document, bundle: str) -> Patch:
    spec = document.get("spec") or {}
    if not spec.get("service") or spec.get("insecureSkipTLSVerify") or spec.get("caBundle") == bundle:
        return []  # caBundle is not allowed without TLS verification
    return [{"op": "add", "path": "/spec/caBundle", "value": bundle}]


def _webhooks(document: Document, bundle: str) -> Patch:
    patch: Patch = []
    for number, hook in enumerate(document.get("webhooks") or ()):
        if (hook.get("clientConfig") or {}).get("caBundle") != bundle:
            place = f"/webhooks/{number}"
            patch.append({"op": "test", "path": f"{place}/name", "value": hook.get("name")})
            patch.append({"op": "add", "path": f"{place}/clientConfig/caBundle", "value": bundle})
    return patch


def _conversion(document: Document, bundle: str) -> Patch:
    conversion = (document.get("spec") or {}).get("conversion") or {}
    hook = conversion.get("webhook") or {}
    if conversion.get("strategy") != "Webhook" or not hook.get("clientConfig"):
        return []
    if hook["clientConfig"].get("caBundle") == bundle:
        return []
    return [
        {"op": "test", "path": "/spec/conversion/strategy", "value": "Webhook"},
        {"op": "add", "path": "/spec/conversion/webhook/clientConfig/caBundle", "value": bundle},
    ]


TARGETS: tuple[tuple[Resource, Amend], ...] = (
    (API_SERVICES, _api_service),
    (MUTATING_WEBHOOKS, _webhooks),
    (VALIDATING_WEBHOOKS, _webhooks),
    (CUSTOM_RESOURCE_DEFINITIONS, _conversion),
)


class Publisher:
    """Keeps the latest CA bundle published.

    ``wanted`` names this server's APIServices. ``current`` is called before each write, because another
    replica may have a newer bundle.
    """

    def __init__(
        self, client: RestClient, namespace: str, wanted: Sequence[str] = (), profile: Profile = CONTROLLER
    ) -> None:
        self._profile = profile
        self._targets = [each for each in TARGETS if each[1] is _webhooks or not profile.webhooks_only]
        self._still_ours = {"op": "test", "path": "/metadata/labels/served-by", "value": profile.process}
        self._client = client
        self._namespace = namespace
        self.wanted = frozenset(wanted)
        self._bundle = b""
        self._loop = ReconcileLoop("ca-bundle", self._reconcile, backoff=Backoff(0.5, 30), resync=PERIOD)
        self._round = asyncio.Lock()
        self._complaints: dict[str, str] = {}
        self._missing: frozenset[str] = frozenset()
        self._writes = 0
        self.current: Callable[[], Awaitable[bytes]] | None = None

    @property
    def missing(self) -> str:
        """A message that lists the missing APIServices, or ""."""
        if not self._missing:
            return ""
        names = ", ".join(sorted(self._missing))
        return (
            f"missing or without the label served-by=antrea-controller: APIService {names}; kubectl and "
            "aggregated clients cannot reach these APIs"
        )

    async def publish(self, bundle: bytes) -> bool:
        """Set and publish the bundle. Return whether every existing target now has it."""
        self._bundle = bundle
        complete = await self.round()
        if not complete:
            self._loop.trigger_now()
        return complete

    def start(self, supervisor: Supervisor) -> None:
        """Start the watches and the reconcile loop."""
        config_maps = CONFIG_MAPS.path(namespace=self._namespace)
        watched = [
            (resource.plural, resource.path(), self._profile.selector, "") for resource, _ in self._targets
        ]
        watched.append(
            (self._profile.config_map, config_maps, "", f"metadata.name={self._profile.config_map}")
        )
        for name, path, labels, fields in watched:
            reflector = Reflector(
                self._client,
                path,
                Wake(self._loop.trigger_now),
                label_selector=labels,
                field_selector=fields,
                # Retry slowly if the cluster does not serve the kind.
                backoff=Backoff(initial=0.2, maximum=60, reset_after=20),
            )
            supervisor.start(f"watch-{name}", reflector.run)
        supervisor.start("publish-ca", self.run)

    async def run(self) -> None:
        """Reconcile until cancelled."""
        await self._loop.run(Backoff(initial=CALM, maximum=10, reset_after=60))

    async def _reconcile(self, calm: Backoff) -> None:
        before = self._writes
        complete = await self.round()
        # Slow down while another client keeps overwriting the same objects.
        self._loop.debounce = calm.next() if self._writes != before else CALM
        if not complete:
            raise Retry(cause="; ".join(f"{what}: {why}" for what, why in self._complaints.items()))

    async def round(self) -> bool:
        """Write the CA bundle to every object that needs it, and return whether that succeeded.

        Does nothing without a bundle.
        """
        async with self._round:
            if not self._bundle:
                return True
            complete = await self._attempt(
                f"ConfigMap {self._namespace}/{self._profile.config_map}", self._config_map()
            )
            for resource, amend in self._targets:
                complete &= await self._attempt(resource.plural, self._labelled(resource, amend))
            return complete

    async def _attempt(self, what: str, work: Coroutine[Any, Any, None]) -> bool:
        try:
            await work
        except (ApiError, ConnectionFailed, msgspec.MsgspecError, _Stale) as error:
            if isinstance(error, ApiError) and error.status == 404:
                return True  # the cluster does not serve this kind
            if self._complaints.get(what) != str(error):
                logger.warning("Cannot publish the CA to %s: %.400s", what, error)
            self._complaints[what] = str(error)
            return False
        if self._complaints.pop(what, None):
            logger.info("The CA is published to %s", what)
        return True

    async def _confirm(self) -> None:
        """Check before a write that the bundle is still current. Raises _Stale otherwise."""
        self._writes += 1
        if self.current is not None and (known := await self.current()) != self._bundle:
            self._bundle = known
            self._loop.trigger_now()
            raise _Stale("another replica has rotated the certificate meanwhile")

    async def _config_map(self) -> None:
        path = CONFIG_MAPS.path(self._profile.config_map, self._namespace)
        text = self._bundle.decode()
        try:
            document = msgspec.json.decode(await self._client.get(path))
        except ApiError as error:
            if error.status != 404:
                raise
            await self._confirm()
            metadata = {
                "name": self._profile.config_map,
                "namespace": self._namespace,
                "labels": {"app": "antrea"},
            }
            made = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {CA_KEY: text}}
            await self._client.create(CONFIG_MAPS.path(namespace=self._namespace), made)
            logger.info("Created the ConfigMap %s/%s", self._namespace, self._profile.config_map)
            return
        if (document.get("data") or {}).get(CA_KEY) != text:
            await self._confirm()
            await self._client.patch(path, {"data": {CA_KEY: text}})

    async def _labelled(self, resource: Resource, amend: Amend) -> None:
        bundle = base64.b64encode(self._bundle).decode()
        listed = msgspec.json.decode(
            await self._client.get(resource.path(), {"labelSelector": self._profile.selector})
        )
        items = listed.get("items") or ()
        if resource is API_SERVICES:
            self._report_missing({item["metadata"]["name"] for item in items})
        problems: list[ApiError | ConnectionFailed] = []
        for document in items:
            patch = amend(document, bundle)
            if not patch:
                continue
            await self._confirm()
            name = document["metadata"]["name"]
            try:
                await self._client.patch(resource.path(name), [self._still_ours, *patch], JSON_PATCH)
                logger.info("The CA is published to %s %s", resource.plural, name)
            except (ApiError, ConnectionFailed) as error:
                if not (isinstance(error, ApiError) and error.status == 404):
                    problems.append(error)
        if problems:
            raise problems[0]

    def _report_missing(self, found: set[str]) -> None:
        missing = self.wanted - found
        if missing != self._missing:
            self._missing = frozenset(missing)
            if missing:
                logger.warning("%s", self.missing)
            else:
                logger.info("All APIServices exist")


class _Stale(Exception):
    """The bundle about to be published is outdated."""
