"""Query local Pods, and turn the reports that policies allow into memberships."""

from __future__ import annotations

import time
from collections.abc import Iterable
from ipaddress import IPv4Address

from agent.core.context import Agent
from agent.datapath.openflow.codec import actions as a
from agent.features.multicast import igmp
from agent.features.multicast.flows import MulticastFlows
from agent.features.multicast.members import Members
from agent.features.multicast.policy import Entry, IGMPPolicy
from agent.net.model import Address, OFPort, PodInterface
from agent.net.packet import MalformedPacket
from runtime import log, metrics
from runtime.pace import paced
from runtime.quota import QuotaExceeded
from runtime.workqueue import WorkQueue

logger = log.get(__name__)

WARNING_INTERVAL = 60.0  # seconds between equal warnings about a Pod
REJECTED = metrics.counter(
    "antrea_agent_igmp_rejected_total",
    "IGMP messages from Pods that were malformed, and joins that exceeded a limit.",
    "reason",
)


class Querier:
    """``queue`` holds the names of the interfaces to query."""

    def __init__(self, agent: Agent, flows: MulticastFlows, members: Members) -> None:
        config, node = agent.settings.config.multicast, agent.node
        self._agent = agent
        self._flows = flows
        self._members = members
        source = next(ip.packed for ip in node.gateway_ips if ip.version == 4)
        self._query = igmp.query(node.gateway_mac, source, config.query_version, config.query_interval)
        self._timeout = 3 * config.query_interval + igmp.V1_RESPONSE_TIME
        self._warned: dict[str, dict[str, float]] = {}
        self.queue = WorkQueue(self._query_pod, name="igmp-queries", workers=1, resync=config.query_interval)
        self.policy = IGMPPolicy(agent.switch.programmer.layout, flows.send, self._rule_changed)
        self.policy.counting = agent.settings.gates.enabled("NetworkPolicyStats")
        agent.switch.policies.rule_listeners.append(self.policy.set_rule)
        agent.policies.on_state(self.query_all)

    def query_all(self) -> None:
        for pod in self._agent.interfaces:
            self.queue.add(pod.name)

    def handle(self, pod: PodInterface, frame: bytes) -> None:
        """Handle an IGMP message from a Pod. Policies never deny a leave."""
        try:
            message = igmp.parse(frame)
        except MalformedPacket as error:
            self._reject(pod, "malformed", error)
            return
        policies, now = self._agent.policies, time.monotonic()
        matched: list[Entry] = []
        for record in message.records:
            if record.requests_traffic:
                known = policies.disk.has_state or policies.synced.is_set()
                if not known and pod.name not in self._members.by_group.get(record.group, ()):
                    continue
                allowed, entries = self.policy.evaluate(pod, message.type, record.group)
                matched += entries
                if not allowed:
                    self._members.leave(pod.name, record.group)
                    continue
            try:
                self._members.apply(pod, message.type, record, now)
            except QuotaExceeded as error:
                self._reject(pod, "limit", error)
        self.policy.record(matched, frame)

    def _reject(self, pod: PodInterface, reason: str, error: Exception) -> None:
        REJECTED.labels(reason).inc()
        now, warned = time.monotonic(), self._warned.setdefault(pod.name, {})
        if reason not in warned or now - warned[reason] >= WARNING_INTERVAL:
            warned[reason] = now
            logger.warning("Ignoring IGMP from Pod %s/%s: %s", pod.namespace, pod.pod, error)

    def _rule_changed(self, subjects: Iterable[Address]) -> None:
        interfaces = self._agent.interfaces
        for subject in subjects:
            pod = None
            if isinstance(subject, OFPort):
                pod = interfaces.by_ofport(subject.number)
            elif isinstance(subject, IPv4Address):
                pod = interfaces.by_ip(subject)
            if pod is not None:
                self.queue.add(pod.name)

    async def _query_pod(self, name: str) -> None:
        """End a Pod's denied and expired memberships, and ask it for its current ones."""
        pod = self._agent.interfaces.get(name)
        if pod is None or pod.ofport <= 0:
            self.queue.discard(name)
            self._warned.pop(name, None)
            return
        whole = self._agent.policies.reconciler.whole  # cleared while a policy is partly declared
        async for group, membership in paced(list(self._members.by_interface.get(name, {}).items())):
            await whole.wait()
            if not self.policy.evaluate(pod, membership.report_type, group)[0]:
                self._members.leave(name, group)
        self._members.expire(name, time.monotonic() - self._timeout)
        await whole.wait()
        allowed, entries = self.policy.evaluate(pod, igmp.QUERY, int(igmp.ALL_HOSTS))
        self.policy.record(entries, self._query)
        if allowed:
            self._flows.send(self._query, a.output(pod.ofport))
