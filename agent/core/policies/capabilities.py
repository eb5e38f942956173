"""The kinds of rules that this Node can enforce, which depend on the agent's configuration."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from agent.core.policies.objects import Member, Rule
from agent.core.policies.wire import unenforced
from agent.net.model import Action, Direction


class NodeCapabilities(msgspec.Struct, frozen=True):
    services: bool = False  # AntreaProxy is enabled
    node_ports: bool = False  # NodePorts as well: antreaProxy.proxyAll
    nodes: bool = False  # policies may be applied to the node itself: gate NodeNetworkPolicy

    def hindrance(self, rule: Rule, targets: Iterable[Member]) -> str:
        """Return why this Node cannot enforce the rule for these targets, or an empty string."""
        reason = self._reason(rule, {member.type for member in targets})
        return unenforced(rule.name, reason, "on this Node") if reason else ""

    def _reason(self, rule: Rule, targets: set[str]) -> str:
        if rule.precedence is None:
            return ""
        if rule.layer7 and targets - {"Pod"}:
            return "layer 7 rules can only be applied to Pods"
        if rule.peer.services and not self.services:
            return "toServices needs AntreaProxy"
        if "Service" in targets:
            if rule.direction is Direction.EGRESS:
                return "only ingress rules can be applied to Services"
            if not self.node_ports:
                return "to be applied to Services it needs AntreaProxy with proxyAll"
        if "Node" in targets:
            return self._of_nodes(rule)
        return ""

    def _of_nodes(self, rule: Rule) -> str:
        """Return why the rule cannot apply to a Node. As upstream, only IPs and port numbers work."""
        if not self.nodes:
            return "to be applied to Nodes it needs the feature gate NodeNetworkPolicy"
        if rule.action is Action.PASS:
            return "applied to Nodes, there are no Kubernetes policies to pass to"
        if rule.peer.fqdns or rule.peer.services:
            return "applied to Nodes, it can be neither about domain names nor about Services"
        if rule.has_named_ports:
            return "applied to Nodes, it needs the numbers of ports in the place of names"
        if any(service.protocol == "IGMP" for service in rule.services):
            return "applied to Nodes, it cannot be about IGMP"
        return ""
