"""Serve the admission webhooks over TLS, and health checks and metrics over HTTP."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from aiohttp import web

from apis.multicluster import names
from apiserver.admission import Admission
from apiserver.dynamiccertificates.profile import Profile
from apiserver.dynamiccertificates.publication import Publisher
from apiserver.dynamiccertificates.serving import Certificates
from apiserver.listener import HttpListener, Listener
from apiserver.server import ApiServer
from client.rest import RestClient
from multicluster.admission.routes import handlers
from multicluster.config import Settings, bind_address
from runtime import log, metrics, version
from runtime.tasks import Supervisor

logger = log.get(__name__)

# This server cannot recognize kube-apiserver, so any client may send the review of the largest valid export.
MAX_REVIEW_VALUES = 150_000
_PROFILE = Profile(names.CONTROLLER, "antrea-mc-webhook-service", "antrea-mc-ca", webhooks_only=True)


def _webhook_labels(settings: Settings) -> Iterator[tuple[str, ...]]:
    """Yield the labels of each role's webhook configurations."""
    if settings.leader_namespace:
        yield "role=leader", f"served-in={settings.leader_namespace}"
    if settings.member_namespace:
        yield ("role=member",)


async def serve_webhooks(supervisor: Supervisor, settings: Settings, kube: RestClient) -> None:
    certificates = Certificates(kube, settings.namespace, "", profile=_PROFILE)
    publishers = [
        Publisher(kube, settings.namespace, profile=replace(_PROFILE, more_labels=labels))
        for labels in _webhook_labels(settings)
    ]

    async def publish(bundle: bytes) -> bool:
        return all([await each.publish(bundle) for each in publishers])

    certificates.publish = publish
    tls = await certificates.start()

    server = ApiServer(title=names.CONTROLLER, version=version.document())
    routes = handlers(kube, settings.leader_namespace, settings.member_namespace)
    for path, handler in routes.items():
        Admission(server, MAX_REVIEW_VALUES).path(path, handler)
    listener = Listener(server)
    supervisor.on_close("the webhook server", listener.close)
    webhook = settings.config.webhook
    address = await listener.listen(webhook.host or None, webhook.port, tls=tls.context)
    logger.info("Serving webhooks on %s port %d", *address[:2])
    certificates.look_after(supervisor)
    for publisher in publishers:
        publisher.current = certificates.fresh_bundle
        publisher.start(supervisor)


async def serve_health_and_metrics(supervisor: Supervisor, settings: Settings) -> None:
    for text, handler in (
        (settings.config.health.health_probe_bind_address, _health),
        (settings.config.metrics.bind_address, _metrics),
    ):
        if address := bind_address(text):
            listener = HttpListener(handler)
            supervisor.on_close(f"the listener on {text}", listener.close)
            await listener.listen(*address)


async def _health(request: web.BaseRequest) -> web.Response:
    """Readiness does not depend on the leader cluster: the webhooks must stay reachable without it."""
    return web.Response(text="ok") if request.path in ("/healthz", "/readyz") else web.Response(status=404)


async def _metrics(request: web.BaseRequest) -> web.Response:
    if request.path != "/metrics":
        return web.Response(status=404)
    content_type, body = metrics.exposition(request.headers.get("Accept", ""))
    return web.Response(body=body, headers={"Content-Type": content_type})
