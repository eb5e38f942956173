"""Reconcile and check the host's firewall whenever its rules or the Nodes change."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from agent.core.context import Agent
from agent.core.nodes.objects import NodeFacts
from agent.features.hostnetwork.traffic import allowed_traffic, sample_packets, untracked_packets
from agent.host.firewall.reconciler import Firewall
from runtime import log
from runtime.backoff import Backoff
from runtime.health import Finding, Incident, Severity
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop, Retry

logger = log.get(__name__)

POLL = 1.0  # seconds
# A check reads all chains, and kube-proxy can have thousands and change them constantly.
CHECK_CPU_SHARE = 0.01
MAX_CHECK_PAUSE = 60.0  # seconds


def reload_finding(losses: Iterable[str]) -> Finding:
    lost = "; ".join(sorted(losses))
    return Finding(
        "firewalld-reload",
        f"The agent has reloaded firewalld to add its zone, and could not restore {lost}.",
        "Add lost entries and rules again with firewall-cmd, and remove the settings that should expire.",
        Severity.WARNING,
    )


class FirewallController:
    def __init__(self, agent: Agent, report: Callable[[str, list[str]], None]) -> None:
        self._agent = agent
        self._report = report
        settings, node = agent.settings, agent.node
        indirect = settings.encryption == "wireguard" or agent.needs_underlay
        self._firewall = Firewall(
            Path("/", settings.config.host_proc_path_prefix),
            asymmetric_ipv6=indirect and node.ipv6 and any(ip.version == 6 for ip in node.transport_ips),
            egress=node.egress,
        )
        self._rules = ReconcileLoop(
            "firewall", self._reconcile, backoff=Backoff(0.5, 10), cooldown=POLL / 2, severity=None
        )
        self._checks = ReconcileLoop(
            "firewall-check", self._check, at_start=False, resync=MAX_CHECK_PAUSE, severity=None
        )
        self._peers: list[NodeFacts] | None = None
        self.incident = Incident()
        self._reported = False
        self._tracking = False  # the result of the last check
        self._removal_errors: list[str] = []
        agent.nodes.on_change(self._rules.trigger)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("firewall", self._rules.run)
        supervisor.start("firewall-check", self._checks.run)
        supervisor.start("firewall-poll", self._poll)

    async def _poll(self) -> None:
        previous: object = ()
        while True:
            await asyncio.sleep(POLL)
            current = None
            with suppress(OSError):  # reconciling reports it
                current = await asyncio.to_thread(self._firewall.fingerprint)
            if current != previous:
                previous = current
                self._rules.trigger_now()

    async def _reconcile(self) -> None:
        settings, node, known = self._agent.settings, self._agent.node, self._agent.nodes.known
        self._peers = None if known is None else [peer for peer in known.values() if peer.name != node.name]
        allowed = None
        if settings.config.accept_pod_traffic:
            allowed = await asyncio.to_thread(allowed_traffic, settings, node, self._peers)
        errors = await asyncio.to_thread(self._firewall.reconcile, allowed)
        self._checks.trigger()
        if losses := self._firewall.losses:
            finding = reload_finding(losses)
            logger.warning("%s %s", finding.cause, finding.remedy)
            self.incident.report(finding)
            losses.clear()
        if allowed and self._firewall.detected:  # otherwise the administrator manages the rules
            self._report("rules", errors)
        elif errors != self._removal_errors:
            self._removal_errors = errors
            for error in errors:
                logger.warning("%s", error)
        if errors:
            raise Retry

    async def _check(self) -> None:
        peer = self._peers[0] if self._peers else None
        packets = list(sample_packets(self._agent.node, peer, self._agent.interfaces.addresses()))
        untracked = list(untracked_packets(self._agent.node))

        def timed_check() -> tuple[list[str], bool, float]:
            start = time.thread_time()
            tracking = not untracked or self._firewall.needs_tracking(untracked)
            return self._firewall.check(packets), tracking, time.thread_time() - start

        try:
            problems, tracking, seconds = await asyncio.to_thread(timed_check)
        except OSError as error:
            self._reported = True
            self._report("check", [f"Cannot check the host firewall: {error}."])
            raise Retry from error
        if untracked and tracking and not self._tracking:
            logger.info(
                "Tunnel packets stay connection-tracked, because the host firewall matches their state"
            )
        self._tracking = tracking
        self._agent.nodes.set_tunnel_tracking(tracking)
        if problems or self._reported or self._firewall.detected:
            self._reported = True
            self._report("check", problems)
        await asyncio.sleep(min(seconds / CHECK_CPU_SHARE, MAX_CHECK_PAUSE))
