"""The agent feature that enforces Pod and Node network policies and handles their packet-ins."""

from __future__ import annotations

from collections import Counter

from agent.config import Settings
from agent.config.limits import SHARED_RESOURCES
from agent.core.conntrack.entries import Entry
from agent.core.conntrack.policies import DeniedConnections
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.nodepolicies.departure import Departure
from agent.core.nodepolicies.exceptions import exempt_ports
from agent.core.nodepolicies.idle import IdleConnections
from agent.core.nodepolicies.registration import Registration
from agent.core.packets import resolver
from agent.core.packets.handling import PacketHandling, audit_file
from agent.core.packets.liveness import LivenessPort
from agent.core.packets.podnames import PodNames
from agent.core.policies import isolation
from agent.core.policies.fallback import SUFFIX
from agent.core.policies.wire import rule_of
from agent.core.providers import DropCounter, PolicyBypass, ServiceProxy
from agent.datapath.pipeline.namespace_meters import NamespaceMeters
from agent.features.networkpolicy.metrics import AgentCollector
from agent.net.model import ServiceName
from apis.antrea.drops import DropReason
from runtime import log
from runtime.health import Finding
from runtime.tasks import Supervisor

logger = log.get(__name__)

# Live connections have upstream's rule IDs in their labels. Upstream counts from 1, so allocating above this
# number keeps statistics and flow records from attributing those connections to the wrong rule.
UPSTREAM_IDS = 1 << 24


class NetworkPolicies(Feature, DropCounter):
    """Network policy enforcement. Always enabled, because Kubernetes NetworkPolicies need no gate."""

    gates = ("AntreaPolicy", "NodeNetworkPolicy")
    on_external_nodes = True

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return True

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._policies, self._switch = agent.policies, agent.switch
        self._declared = False  # whether the first flows include all policies
        if not agent.settings.external:
            agent.rules.node_is_missing = Registration(agent.kube, agent.node.name).is_missing
        agent.policies.channel.has_stale_rules = self._has_stale_rules
        agent.policies.channel.wait_enforced = agent.switch.programmer.wait_enforced
        agent.policies.reporter.wait_enforced = agent.switch.programmer.wait_enforced
        agent.policies.readiness.wait_enforced = agent.switch.programmer.wait_enforced
        self._names = PodNames(agent.kube, lambda: (agent.nodes.known or {}).values())
        config, file = agent.settings.config, audit_file(agent.settings)
        percent = config.namespace_limits.packet_in_percent
        meters = NamespaceMeters(
            agent.switch.programmer, config.packet_in_rate, percent, agent.interfaces.namespace_at
        )
        agent.switch.policies.use_meters(meters)
        self._liveness = LivenessPort(agent.switch, agent.host)
        self._packets = PacketHandling(
            agent.switch.packet_ins,
            agent.switch.programmer,
            agent.interfaces,
            agent.switch.policies.rule_info,
            agent.policies,
            file,
            resolver.server(agent.settings.config.dns_server_override),
            self._names.get,
            meters.general_meters,
        )
        self._end_denied_connections()
        exempt = exempt_ports(config, agent.node.traffic_mode, agent.node.egress)
        self._idle = IdleConnections(agent.host, exempt["tcp"])
        agent.rules.gaps.exempt = exempt
        agent.rules.on_enforced = self._idle.note_enforced
        self.metric_collectors = [
            AgentCollector(agent.interfaces, agent.policies, agent.switch.programmer, self._packets)
        ]
        SHARED_RESOURCES.track("fqdn_cache_names", agent.policies.cache.namespace_names.name_usage)
        SHARED_RESOURCES.track("fqdn_cache_addresses", agent.policies.cache.namespace_names.address_usage)
        flows = agent.switch.policies
        SHARED_RESOURCES.track("priorities", lambda: flows.priority_usage(baseline=False))
        SHARED_RESOURCES.track("baseline_priorities", lambda: flows.priority_usage(baseline=True))
        SHARED_RESOURCES.track("conjunction_ids", agent.policies.reconciler.conjunctions.usage)
        SHARED_RESOURCES.track("rule_queue", agent.policies.cache.backlog.usage)
        SHARED_RESOURCES.track("meters", meters.usage)
        SHARED_RESOURCES.track("groups", agent.switch.groups.usage)
        SHARED_RESOURCES.track("packet_in_queue", agent.switch.packet_ins.usage)
        SHARED_RESOURCES.track("audit_log", file.volume.usage)
        agent.api.api.health.add(
            "watcher",
            lambda: None if agent.policies.connected else "the controller is not connected",
            live=False,
        )

    def _end_denied_connections(self) -> None:
        agent, addresses = self.agent, self.agent.local_addresses

        def service_of(entry: Entry) -> tuple[ServiceName | None, bool]:
            proxy = agent.find(ServiceProxy)
            return proxy.service_of(entry) if proxy else (None, False)

        denied = DeniedConnections(
            agent.conntrack,
            agent.node,
            agent.interfaces,
            self._policies.reconciler.whole.is_set,
            lambda: addresses.assigned,
            service_of,
        )
        for rule in (rule for bypass in agent.every(PolicyBypass) for rule in bypass.bypass_rules()):
            denied.note_rule(rule.id, rule, None)
        self._switch.policies.rule_listeners.append(denied.note_rule)
        self._switch.programmer.before_sending(denied.publish)
        self._policies.reassignment_listeners.append(denied.note_reassigned)

    def dropped(self) -> Counter[DropReason]:
        return self._packets.dropped()

    def findings(self) -> list[Finding]:
        return self.agent.rules.gaps.incident.findings()

    def _has_stale_rules(self) -> bool:
        return bool(self._switch.programmer.unclaimed_conjunctions()) or self.agent.rules.has_outdated_peers

    async def restore(self) -> None:
        self._packets.start(self.agent.supervisor)
        if self._switch.ids.trusted:
            installed = {rule_of(key) for key, _ in self._switch.ids.items() if not key.endswith(SUFFIX)}
            self._policies.reconciler.was_installed = lambda rule_id: rule_id in installed
        if self.agent.takes_over:
            self._switch.ids.reserve({UPSTREAM_IDS})
        await self._policies.restore()
        self._policies.start(self.agent.supervisor)
        self._declared = await self._policies.wait_for_state()

    def switch_is_empty(self) -> None:
        programmer = self._switch.programmer
        if not (self._declared or programmer.kept_flows or self.agent.settings.external):
            isolation.isolate(programmer, self.agent.interfaces)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("isolation", lambda: isolation.release(self._switch.programmer, self.wait_synced))
        supervisor.start("pod-names", self._names.run)
        self._policies.start_reconciling(supervisor)
        self._liveness.start(supervisor, self.wait_synced)
        if not self._declared:
            self.agent.rules.keep_table_until(supervisor, self.wait_synced)
        self.agent.rules.start(supervisor, self.agent.host, self._policies.reconsider)
        supervisor.start("idle-node-connections", self._idle.loop.run)
        settings, saved = self.agent.settings, self.agent.rules.saved
        if (
            saved
            and settings.state_path
            and settings.pod_name
            and settings.gates.enabled("NodeNetworkPolicy")
        ):
            departure = Departure(self.agent.kube, settings.namespace, settings.pod_name, saved)
            departure.start(supervisor, self.agent.local_pods)

    async def wait_synced(self) -> None:
        if not self._policies.disk.has_state:
            await self._policies.synced.wait()  # without saved state, stale flows cannot be identified
        while not (self._declared or await self._policies.readiness.wait_realized(60.0)):
            logger.warning("The controller's policies are not realized yet")

    def drop_stale_state(self) -> None:
        self._switch.ids.retain({rule.id for rule in self._policies.reconciler.installed})
        self._switch.priorities.forget_unused()
