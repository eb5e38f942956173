"""Warn about Pods that receive groups although an ingress rule might seem to prevent that."""

from __future__ import annotations

from agent.core.context import Agent
from agent.core.problems import Problem, ProblemReporter
from agent.features.multicast.members import Members
from agent.net.model import Action, Address, Direction, OFPort, PolicyRule
from runtime.pace import paced
from runtime.workqueue import ReconcileLoop

REASON = "MulticastNotFiltered"
NOTE = (
    "The Pod has joined an IPv4 multicast group, and its ingress rules do not apply to the group's packets. "
    "To limit what it receives, deny its joins with an igmp rule, or the senders with an egress rule."
)


class IngressWarning:
    """Trigger ``loop`` when memberships change, and run it and ``events``."""

    def __init__(self, agent: Agent, members: Members) -> None:
        self._interfaces = agent.interfaces
        self._members = members
        self._protected: dict[str, frozenset[Address]] = {}  # the ports of each rule that denies UDP
        self.events = ProblemReporter(agent.kube, agent.node.name, "multicast-events", "v1", "Pod")
        self.loop = ReconcileLoop("multicast-warnings", self._report, cooldown=1, at_start=False)
        agent.switch.policies.rule_listeners.append(self._set_rule)

    def _set_rule(self, rule_id: str, rule: PolicyRule | None, _: int | None) -> None:
        before = self._protected.pop(rule_id, frozenset())
        if ports := _protected_ports(rule) if rule is not None else frozenset():
            self._protected[rule_id] = ports
        if ports != before and self._members.by_group:
            self.loop.trigger()

    async def _report(self) -> None:
        protected: set[Address] = set()
        async for ports in paced(list(self._protected.values())):
            protected |= ports
        self.events.update(
            {
                Problem(f"{pod.namespace}/{pod.pod}", pod.pod_uid, REASON, NOTE)
                for pod in self._interfaces
                if self._members.by_interface.get(pod.name) and OFPort(pod.ofport) in protected
            }
        )


def _protected_ports(rule: PolicyRule) -> frozenset[Address]:
    if rule.staged or rule.direction is not Direction.INGRESS:
        return frozenset()
    has_udp = not rule.services or any(service.protocol in (None, "UDP") for service in rule.services)
    return rule.destinations if has_udp and rule.action in (Action.DROP, Action.REJECT) else rule.isolated
