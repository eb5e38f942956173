"""The entry point of the flow-aggregator process."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TypeVar

from aggregator import config, info, outputs
from aggregator.api import Reports
from aggregator.certificates import NAME, Certificates
from aggregator.identity import Identity
from aggregator.metadata import Metadata, cluster_uuid
from aggregator.parts import Parts
from aggregator.pipeline import Pipeline
from aggregator.reloading import ConfigFile
from aggregator.streamaccess import StreamAccess
from apiserver.certificates import ServingTLS
from apiserver.delegation import Access
from apiserver.diagnostics.paths import register_diagnostics
from apiserver.listener import Limits, Listener
from apiserver.server import ApiServer
from client import kubeconfig
from client.errors import ApiError, ConnectionFailed
from client.reflector import Reflector
from client.resources import PODS
from client.rest import RestClient
from runtime import command, log, metrics, tls, version
from runtime.backoff import Backoff
from runtime.errors import ConfigurationError
from runtime.tasks import Supervisor

logger = log.get("aggregator")

_EXPIRATION = metrics.gauge(
    "antrea_flow_aggregator_certificate_expiration_seconds",
    "When the serving certificate expires, as a Unix timestamp.",
)

FILE_SECONDS = 1.0  # between two looks at the configuration
CERTIFICATE_SECONDS = 30.0
LIMITS = Limits(connections=512, connections_per_peer=256, handshakes=128, handshakes_per_peer=32)
T = TypeVar("T")


@dataclass(frozen=True)
class Settings:
    config: config.AggregatorConfig
    path: str
    source: str
    notes: tuple[str, ...] = ()


class Aggregator:
    def __init__(self, settings: Settings, kube: RestClient, identity: Identity, cluster: str) -> None:
        self._settings = settings
        self._config = settings.config
        self._kube = kube
        self._identity = identity
        self._tls = ServingTLS(identity.pair, ask_clients=True)
        self._server = ApiServer(title="Antrea flow aggregator", version=version.document())
        self._pipeline = Pipeline(Metadata(cluster))
        self._access = Access(kube, self._config.run_dir, "", self._tls.trust_clients)
        readers = StreamAccess(self._access.tokens, self._access.authorizer)
        self._parts = Parts(self._pipeline, kube, outputs.store(self._config, self._server), readers)
        self._collecting = False

    async def start(self, supervisor: Supervisor, certificates: Certificates) -> None:
        pods = self._pipeline.metadata.pods
        supervisor.start("pods", Reflector(self._kube, PODS.path(), pods).run)
        await self._listen(supervisor)
        await pods.wait_synced()
        supervisor.on_close("collectors and sinks", self._parts.close)
        await self._parts.apply(self._config, self._identity)
        supervisor.start("pipeline", self._pipeline.run)
        supervisor.start("certificates", lambda: self._renew(certificates))
        supervisor.start("sink-health", lambda: info.report_sinks(self._pipeline.sinks))
        supervisor.start("configuration", self._follow)
        self._collecting = True
        self._name_sinks()

    def _name_sinks(self) -> None:
        logger.info(
            "Collecting in mode %s for: %s", self._config.mode, ", ".join(self._pipeline.sinks) or "no sink"
        )

    async def _listen(self, supervisor: Supervisor) -> None:
        server, own, source = self._server, self._config.api_server, self._settings.source
        tls.apply(
            self._tls.context,
            tls.minimum_version(own.tls_min_version, source),
            tls.cipher_suites(own.tls_cipher_suites, source),
        )
        access = self._access
        server.authenticators, server.authorizer = access.authenticators, access.authorizer
        server.holding.known = access.is_proxy
        server.health.add("collectors", lambda: None if self._collecting else "not listening yet", live=False)
        register_diagnostics(server, with_metrics=True)
        reports = Reports(self._pipeline)
        reports.serve(server)
        server.register(info.endpoint())
        metrics.REGISTRY.register(reports)
        _EXPIRATION.set_function(lambda: self._tls.pair.leaf.not_valid_after_utc.timestamp())
        supervisor.start("front-proxies", access.run)
        listener = Listener(server, LIMITS)
        supervisor.on_close("the API server", lambda: listener.close(grace=0.2))
        await listener.listen(self._config.listen.address or None, own.api_port, tls=self._tls.context)
        access.write_token()

    async def _renew(self, certificates: Certificates) -> None:
        asked = asyncio.Event()
        asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, asked.set)
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(CERTIFICATE_SECONDS):
                    await asked.wait()
            asked.clear()
            await _insist(lambda: certificates.sync(self._serve_identity))

    def _serve_identity(self, identity: Identity) -> None:
        self._identity = identity
        if identity.pair != self._tls.pair:
            self._tls.reload(identity.pair)

    async def _follow(self) -> None:
        """Apply changes of the configuration file and the certificates to the running components."""
        file, complaint = ConfigFile(self._settings.path, self._config), ""
        while True:
            await asyncio.sleep(FILE_SECONDS)
            self._config, sinks = await asyncio.to_thread(file.look), set(self._pipeline.sinks)
            try:
                await self._parts.apply(self._config, self._identity)
                complaint = ""
            except (ConfigurationError, OSError) as error:
                if str(error) != complaint:
                    logger.error("Failed to apply a configuration change: %s", error)
                complaint = str(error)
            if sinks != set(self._pipeline.sinks):
                self._name_sinks()


async def _insist(ask: Callable[[], Awaitable[T]]) -> T:
    backoff = Backoff()
    while True:
        try:
            return await ask()
        except (ApiError, ConnectionFailed) as error:
            logger.warning("A Kubernetes API request failed, retrying: %s", error)
        await backoff.wait()


async def serve(supervisor: Supervisor, settings: Settings) -> None:
    endpoint = await kubeconfig.load(settings.config.client_connection.kubeconfig or None)
    kube = RestClient(endpoint, user_agent=f"{NAME}/{version.FULL}")
    supervisor.on_close("the connections to the Kubernetes API", kube.close)
    namespace = os.environ.get("POD_NAMESPACE") or NAME
    suites = tls.cipher_suites(settings.config.api_server.tls_cipher_suites, settings.source)
    certificates = Certificates(
        kube, namespace, settings.config.flow_aggregator_address, tls.required_key_type(suites)
    )
    identity, cluster = await _insist(certificates.sync), await _insist(lambda: cluster_uuid(kube))
    await Aggregator(settings, kube, identity, cluster).start(supervisor, certificates)


_command = command.daemon(
    NAME,
    "Collects the agents' flow records, joins what two nodes say of a connection, and hands it on.",
    lambda path: Settings(config.load(path), path, path or "the defaults"),
    serve,
)


def main(arguments: Sequence[str] | None = None) -> None:
    command.run(_command, arguments)


if __name__ == "__main__":
    main()
