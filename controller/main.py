"""antrea-controller: Kubernetes' objects in, computed policies out to the agents.

``controller/shared.py`` has the parts, ``controller/features.py`` what is done with them.
"""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Sequence

from apiserver.delegation import Access
from apiserver.health import Remark
from apiserver.listener import Limits, Listener
from client import kubernetes_asyncio_light
from controller import config, features
from controller.config import Environment, Settings
from controller.readiness import UntilReady
from controller.replicas.duties import Duties
from controller.replicas.peers import Peers
from controller.shared import Controller
from runtime import command, log
from runtime.tasks import OnCrash, Supervisor

logger = log.get("controller")


async def serve(supervisor: Supervisor, settings: Settings) -> None:
    """Build everything, start it, return; the supervisor keeps it running."""
    endpoint = await kubernetes_asyncio_light.load(
        settings.config.client_connection.kubeconfig or None,
        server=settings.config.kube_api_server_override or None,
    )
    controller = Controller(supervisor, settings, Environment.read(), endpoint)
    controller.equip(features.FEATURES)
    access = await _listen(controller)
    _compute(controller)
    _keep_up(controller, access)
    for feature in controller.features:
        feature.start(supervisor)
    _lead(controller)


async def _listen(controller: Controller) -> Access:
    """Open the port. Who may not be shown half of the state is turned away until all of it is computed."""
    value, server, supervisor = controller.settings.config, controller.server, controller.supervisor
    certificates, publisher = controller.certificates, controller.publisher
    asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, certificates.rotate)
    tls = await certificates.start()
    controller.settings.apply_tls(tls.context)

    access = Access(controller.kube, value.run_dir, value.client_ca_file, tls.trust_clients)
    server.authenticators = access.authenticators
    server.authorizer = UntilReady(controller.pump.synced.is_set, access.authorizer)
    server.holding.known = access.is_proxy

    publisher.wanted = frozenset(f"{number}.{group}" for group, number in server.registry.group_versions())
    publisher.current, certificates.publish = certificates.fresh_bundle, publisher.publish
    server.health.add(
        "shutdown", lambda: "the process is ending" if supervisor.stopping else None, live=False
    )
    server.health.add("apiservices", lambda: Remark(publisher.missing), live=False)

    limits = Limits(connections=value.max_connections, connections_per_peer=value.max_connections_per_address)
    listener = Listener(server, limits)
    supervisor.on_close("the API server", listener.close)
    supervisor.on_close("what other replicas hear", controller.exchange.close)
    address = await listener.listen(value.api_address or None, value.api_port, tls=tls.context)
    access.write_token()
    logger.info("Serving on %s port %d", address[0], value.api_port)
    return access


def _compute(controller: Controller) -> None:
    """Follow the cluster, and compute what it has to enforce."""
    controller.supervisor.start("pump", controller.pump.run, OnCrash.END)
    for name, reflector in controller.watches.reflectors(controller.kube).items():
        controller.supervisor.start(f"follow-{name}", reflector.run)


def _keep_up(controller: Controller, access: Access) -> None:
    """Who may ask, what other replicas know, and whom clients trust."""
    supervisor = controller.supervisor
    supervisor.start("front-proxies", access.run)
    peers = Peers(controller.kube, controller.environment.namespace, controller.exchange)
    supervisor.start("peers", lambda: peers.run(controller.pump.synced))
    controller.certificates.look_after(supervisor)
    controller.publisher.start(supervisor)


def _lead(controller: Controller) -> None:
    """Take part in the election, and do the leader's duties whenever this replica wins."""
    duties = {name: work for feature in controller.features for name, work in feature.duties().items()}
    controller.supervisor.on_close("the Lease", controller.leadership.release)
    controller.supervisor.start("leadership", controller.leadership.run)
    controller.supervisor.start("duties", Duties(controller.leadership, controller.leader, duties).run)


def _settings(path: str) -> Settings:
    settings = config.load(path, features.FEATURES)
    kubernetes_asyncio_light.modules()  # 50 ms that the event loop must not be held for
    return settings


_command = command.daemon(
    "antrea-controller",
    "The central controller of Antrea: computes what every node has to enforce and serves it.",
    _settings,
    serve,
)


def main(arguments: Sequence[str] | None = None) -> None:
    command.run(_command, arguments)


if __name__ == "__main__":
    main()
