"""The node's layer 7 rules: for each a VLAN id, flows that tag with it, and a tenant of Suricata's.

The flows do not wait for Suricata, which drops what has the id of no tenant.
"""

from __future__ import annotations

from pathlib import Path

from agent.interfaces import InterfaceChange
from agent.layer7.engine import Engine
from agent.layer7.flows import NO_RULE, Layer7Flows
from agent.layer7.signatures import signatures
from agent.model import PolicyRule
from agent.pipeline.client import ConjunctionIds, FlowProgrammer
from agent.pipeline.cookies import Category

MAX_RULES = 256  # each tenant is a detection engine of its own


class VlanIds(ConjunctionIds):
    """All are used before one is used again: no connection meets the tenant of an earlier rule."""

    subject = "VLAN ids of layer 7 rules"
    numbers = range(1, NO_RULE)
    resting = 0

    def __init__(self, path: Path | None) -> None:
        super().__init__(path)
        self._free.extend(range(self._next, self.numbers.stop))
        self._next = self.numbers.stop


class Inspection:
    def __init__(
        self, programmer: FlowProgrammer, conjunctions: ConjunctionIds, vlans: VlanIds, engine: Engine
    ) -> None:
        self._programmer = programmer
        self._conjunctions = conjunctions
        self._vlans = vlans
        self._engine = engine
        self._flows = Layer7Flows(programmer.builder(Category.NETWORK_POLICY))
        self._rules: set[str] = set()
        self._refused: dict[str, str] = {}  # with the reason
        self._surplus: dict[str, PolicyRule] = {}  # waiting for another one's end
        node = programmer.node  # what kube-proxy has balanced meets egress rules coming from the gateway
        gateway = self._flows.back(node.gateway_mac, node.gateway_ofport)
        programmer.want("layer7", [*self._flows.static(), *gateway])
        programmer.before_sending(vlans.save)

    def follow_pod(self, change: InterfaceChange) -> None:
        owner, pod = f"layer7-pod/{change.interface.name}", change.new
        if pod is None or pod.ofport <= 0:
            self._programmer.drop(owner)
        else:
            self._programmer.want(owner, list(self._flows.back(pod.mac, pod.ofport)))

    def follow_rule(self, rule_id: str, rule: PolicyRule | None) -> None:
        """None: it has ended."""
        self._refused.pop(rule_id, None)
        self._surplus.pop(rule_id, None)
        if rule is None:
            self._end(rule_id)
        elif rule_id in self._rules or len(self._rules) < MAX_RULES:
            self._set(rule)
        else:
            self._surplus[rule_id] = rule
        while self._surplus and len(self._rules) < MAX_RULES:
            self._set(self._surplus.popitem()[1])

    def trouble(self, rule_id: str) -> str | None:
        """See ``Engine.trouble``."""
        if rule_id in self._surplus:
            return f"a Node inspects for at most {MAX_RULES} rules; merge some"
        if rule_id in self._rules:
            return self._engine.trouble(self._vlans.get(rule_id))
        return self._refused.get(rule_id, "")

    def forget_unused(self) -> None:
        self._vlans.retain(self._rules)

    def _set(self, rule: PolicyRule) -> None:
        try:
            text = signatures(str(rule.policy), rule.name, rule.layer7, rule.enable_logging)
        except ValueError as error:
            self._refused[rule.id] = str(error)
            self._end(rule.id)
            return
        vlan = self._vlans.get(rule.id)
        self._rules.add(rule.id)
        self._engine.want(vlan, text)
        flows = self._flows.rule(rule, self._conjunctions.get(rule.id), vlan)
        self._programmer.want(f"layer7/{rule.id}", list(flows))

    def _end(self, rule_id: str) -> None:
        if rule_id in self._rules:
            self._rules.remove(rule_id)
            self._programmer.drop(f"layer7/{rule_id}")
            self._engine.drop(self._vlans.get(rule_id))
            self._vlans.release(rule_id)
