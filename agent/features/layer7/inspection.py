"""Give each layer 7 rule a VLAN ID, flows that tag packets with it, and a Suricata tenant.

The flows need not wait for Suricata, which drops packets with an unknown VLAN ID.
"""

from __future__ import annotations

from pathlib import Path

from agent.config.limits import NamespaceLimits
from agent.core.interfaces import InterfaceChange
from agent.core.suricata.signatures import signatures
from agent.datapath.pipeline.client import ConjunctionIds, FlowProgrammer
from agent.datapath.pipeline.cookies import Category
from agent.features.layer7.engine import Engine
from agent.features.layer7.flows import NO_RULE, Layer7Flows
from agent.net.model import PolicyRule
from runtime.quota import CLUSTER, Quota, QuotaExceeded

MAX_RULES = NamespaceLimits().layer7_rules  # of one Namespace, by default
_SETTING = "namespaceLimits.layer7Rules"


class VlanIds(ConjunctionIds):
    """Allocates VLAN IDs round-robin, so that a connection never reaches a deleted rule's tenant."""

    subject = "VLAN ids of layer 7 rules"
    numbers = range(1, NO_RULE)
    resting = 0

    def __init__(self, path: Path | None) -> None:
        super().__init__(path)
        self._free.extend(range(self._next, self.numbers.stop))
        self._next = self.numbers.stop


class Inspection:
    def __init__(
        self,
        programmer: FlowProgrammer,
        conjunctions: ConjunctionIds,
        vlans: VlanIds,
        engine: Engine,
        limits: NamespaceLimits = NamespaceLimits(),
    ) -> None:
        self._programmer = programmer
        self._conjunctions = conjunctions
        self._vlans = vlans
        self._engine = engine
        self._flows = Layer7Flows(programmer.builder(Category.NETWORK_POLICY))
        self.quota = Quota(
            "layer 7 rules",
            capacity=limits.layer7_node_rules,
            reserved=limits.layer7_reserved_rules,
            per_namespace=limits.layer7_rules,
            setting=_SETTING,
        )
        self._rules: dict[str, PolicyRule] = {}
        self._previous = {rule_id for rule_id, _ in vlans.items()}  # enforced before the agent restarted
        self._refused: dict[str, str] = {}  # with the reason
        self._waiting: dict[str, PolicyRule] = {}  # rules without room, oldest first
        # traffic that kube-proxy has load-balanced reaches the egress rules from the gateway
        node = programmer.node
        gateway = self._flows.back(node.gateway_mac, node.gateway_ofport)
        programmer.set_flows("layer7", [*self._flows.static(), *gateway])
        programmer.before_sending(vlans.save)

    def follow_pod(self, change: InterfaceChange) -> None:
        owner, pod = f"layer7-pod/{change.interface.name}", change.new
        if pod is None or pod.ofport <= 0:
            self._programmer.remove_owner(owner)
        else:
            self._programmer.set_flows(owner, list(self._flows.back(pod.mac, pod.ofport)))

    def follow_rule(self, rule_id: str, rule: PolicyRule | None) -> None:
        """Add, update or (with None) delete a layer 7 rule.

        A rule over the quota waits without flows, so its traffic is blocked.
        """
        had_room = rule_id in self._rules
        self._refused.pop(rule_id, None)
        if rule is None:
            self._waiting.pop(rule_id, None)
            self._end(rule_id)
        elif had_room or not self._shortage(rule.policy.namespace):
            self._set(rule)
        elif rule_id in self._previous:
            self._restore(rule)
        else:
            self._waiting[rule_id] = rule
        if had_room and rule_id not in self._rules:
            self._admit_waiting()

    def trouble(self, rule_id: str) -> str | None:
        """Return "" if the rule is enforced, None while it is pending, or an error message."""
        if rule_id in self._waiting:
            return self._shortage(self._waiting[rule_id].policy.namespace)
        if rule_id in self._rules:
            return self._engine.trouble(self._vlans.get(rule_id))
        return self._refused.get(rule_id, "")

    def forget_unused(self) -> None:
        self._previous.clear()
        self._vlans.retain(set(self._rules))

    def _shortage(self, namespace: str) -> str | None:
        """Return why the quota admits no further layer 7 rule of the Namespace, or None if it does."""
        if namespace != CLUSTER and self.quota.used_by(namespace) >= self.quota.per_namespace:
            return (
                f"a Node inspects at most {self.quota.per_namespace} rules of one Namespace; "
                f"merge some, or ask the administrator to raise {_SETTING}"
            )
        try:
            self.quota.check(namespace)
        except QuotaExceeded as error:
            return str(error).rstrip(".")
        return None

    def _restore(self, rule: PolicyRule) -> None:
        """Readmit a layer 7 rule that was enforced before the restart, even if the quota is lower now.

        Rules arrive in any order. If a previously waiting rule has taken its slot, that rule goes back to
        waiting.
        """
        namespace = rule.policy.namespace
        newcomers = [each for each in self._rules.values() if each.id not in self._previous]
        if namespace != CLUSTER:
            own_limit = self.quota.used_by(namespace) >= self.quota.per_namespace
            newcomers = [
                each
                for each in newcomers
                if each.policy.namespace == namespace or (not own_limit and each.policy.namespace != CLUSTER)
            ]
        if newcomers:
            self._end(newcomers[-1].id)
            self._waiting[newcomers[-1].id] = newcomers[-1]
        self._set(rule)

    def _admit_waiting(self) -> None:
        """Admit waiting layer 7 rules within the quota: cluster-scoped first, then by lowest
        Namespace usage.
        """
        while namespaces := [
            namespace
            for namespace in dict.fromkeys(rule.policy.namespace for rule in self._waiting.values())
            if not self._shortage(namespace)
        ]:
            first = min(namespaces, key=lambda each: (each != CLUSTER, self.quota.used_by(each)))
            self._set(next(rule for rule in self._waiting.values() if rule.policy.namespace == first))

    def _set(self, rule: PolicyRule) -> None:
        self._waiting.pop(rule.id, None)
        try:
            text = signatures(str(rule.policy), rule.name, rule.layer7, rule.enable_logging)
        except ValueError as error:
            self._refused[rule.id] = str(error)
            self._end(rule.id)
            return
        vlan = self._vlans.get(rule.id)
        self._rules[rule.id] = rule
        self.quota.acquire(rule.id, rule.policy.namespace, force=True)
        self._engine.want(vlan, text, rule.policy.namespace)
        flows = self._flows.rule(rule, self._conjunctions.get(rule.id), vlan)
        self._programmer.set_flows(f"layer7/{rule.id}", list(flows))

    def _end(self, rule_id: str) -> None:
        if rule_id in self._rules:
            del self._rules[rule_id]
            self.quota.release(rule_id)
            self._programmer.remove_owner(f"layer7/{rule_id}")
            self._engine.drop(self._vlans.get(rule_id))
            self._vlans.release(rule_id)
