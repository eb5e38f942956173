"""Start antrea-controller, which computes policies from Kubernetes objects and serves them to agents.

``controller/core/context.py`` has the shared components, and ``controller/registry.py`` lists the features.
"""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Sequence

from apiserver.connections.limits import is_local
from apiserver.delegation import Access
from apiserver.health import HealthNote
from apiserver.listener import Limits, Listener
from client import kubernetes
from client.leaderelection.leader_tasks import LeaderTasks
from controller import config, registry
from controller.assembly import register_features
from controller.config import Environment, Settings
from controller.core.agents.reviews import AgentReviews
from controller.core.agents.tokens import agent_account
from controller.core.context import Controller
from controller.core.feature import Feature
from controller.core.readiness import ReadinessAuthorizer
from controller.core.replicas.peers import Peers
from runtime import allocator, command, health, log
from runtime.tasks import OnCrash, Supervisor

logger = log.get("controller")


async def serve(supervisor: Supervisor, settings: Settings) -> None:
    """Build and start the controller's components, which keep running under the supervisor."""
    allocator.map_large_buffers()
    endpoint = await kubernetes.load(
        settings.config.client_connection.kubeconfig or None,
        server=settings.config.kube_api_server_override or None,
    )
    controller = Controller(supervisor, settings, Environment.read(), endpoint)
    features = register_features(controller, registry.FEATURES)
    access = await _listen(controller)
    _compute(controller)
    supervisor.start("health", lambda: health.keep_reporting(*(each.findings for each in features)))
    _start_background_tasks(controller, access)
    for feature in features:
        feature.start(supervisor)
    _lead(controller, features)


async def _listen(controller: Controller) -> Access:
    """Start the API server. Requests that need the full state are rejected until it is computed."""
    value, server, supervisor = controller.settings.config, controller.server, controller.supervisor
    certificates, publisher = controller.certificates, controller.publisher
    asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, certificates.rotate)
    tls = await certificates.start()
    controller.settings.apply_tls(tls.context)

    access = Access(controller.kube, value.run_dir, value.client_ca_file, tls.trust_clients)
    server.authenticators = access.authenticators
    account = agent_account(controller.environment.namespace)
    agents = AgentReviews(account, access.authorizer, lambda: controller.leadership.election.cluster_size)
    access.tokens.extra_seconds = agents.extra_token_seconds
    server.authorizer = ReadinessAuthorizer(
        controller.pump.synced.is_set, agents, controller.replicas.refusal
    )
    server.holding.known = access.is_proxy

    publisher.wanted = frozenset(f"{number}.{group}" for group, number in server.registry.group_versions())
    publisher.current, certificates.publish = certificates.fresh_bundle, publisher.publish
    server.health.add(
        "shutdown", lambda: "the process is ending" if supervisor.stopping else None, live=False
    )
    server.health.add("kubernetes-api", controller.replicas.check_ready, live=False)
    server.health.add("apiservices", lambda: HealthNote(publisher.missing), live=False)

    limits = Limits(connections=value.max_connections, connections_per_peer=value.max_connections_per_address)
    listener = Listener(server, limits)
    listener.connections.is_urgent = lambda address: is_local(address) or access.is_proxy(address)
    supervisor.on_close("the API server", listener.close)
    supervisor.on_close("the replication streams", controller.exchange.close)
    address = await listener.listen(value.api_address or None, value.api_port, tls=tls.context)
    access.write_token()
    logger.info("Serving on %s port %d", address[0], value.api_port)
    return access


def _compute(controller: Controller) -> None:
    """Start the watches and the policy computation."""
    controller.supervisor.start("pump", controller.pump.run, OnCrash.END)
    for name, reflector in controller.watches.reflectors(controller.kube).items():
        controller.supervisor.start(f"follow-{name}", reflector.run)


def _start_background_tasks(controller: Controller, access: Access) -> None:
    """Start the tasks for front proxy authentication, report replication and certificates."""
    supervisor = controller.supervisor
    supervisor.start("front-proxies", access.run)
    peers = Peers(controller.kube, controller.environment.namespace, controller.exchange)
    supervisor.start("peers", lambda: peers.run(controller.pump.synced))
    supervisor.start("replica-health", controller.replicas.run)
    controller.certificates.look_after(supervisor)
    controller.publisher.start(supervisor)


def _lead(controller: Controller, features: Sequence[Feature]) -> None:
    """Start leader election, and run the leader-only tasks while this replica leads."""
    tasks = {name: work for feature in features for name, work in feature.leader_tasks().items()}
    controller.supervisor.on_close("the Lease", controller.leadership.release)
    controller.supervisor.start("leadership", controller.leadership.run)
    controller.supervisor.start("duties", LeaderTasks(controller.leadership, controller.leader, tasks).run)


def _settings(path: str) -> Settings:
    return config.load(path, registry.FEATURES)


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
