"""The checks, and the form of their results."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from typing import Final, NamedTuple

from apis.antrea.policies import AntreaPolicy
from apis.kubernetes.clusterpolicies import (
    AdminNetworkPolicy,
    BaselineAdminNetworkPolicy,
    ClusterNetworkPolicy,
)
from apis.kubernetes.core import Pod
from apis.kubernetes.networking import NetworkPolicy
from computation.querying import Source
from computation.reachability import words
from computation.reachability.members import Member
from computation.reachability.rules import EGRESS, INGRESS, Rule
from computation.reachability.snapshot import ObjectKey

FieldPath = tuple[str | int, ...]

SECTIONS: Final = {INGRESS: "ingress", EGRESS: "egress"}
POLICY_TYPES: Final[dict[str, type]] = {
    "K8sNetworkPolicy": NetworkPolicy,
    "AntreaNetworkPolicy": AntreaPolicy,
    "AntreaClusterNetworkPolicy": AntreaPolicy,
    **{
        each.reference: each
        for each in (ClusterNetworkPolicy, AdminNetworkPolicy, BaselineAdminNetworkPolicy)
    },
}


class Check(StrEnum):
    DEAD_RULE = "dead-rule"
    REDUNDANT_POLICY = "redundant-policy"
    PRIORITY_CONFLICT = "priority-conflict"
    UNMATCHED_SELECTOR = "unmatched-selector"
    DNS_BLOCKED = "dns-blocked"
    SERVICE_BLOCKED = "service-blocked"
    SERVICE_PORT = "service-port"
    CLUSTER_IP = "cluster-ip"
    UNKNOWN_PORT_NAME = "unknown-port-name"
    EMPTY_FIELD = "empty-field"
    UNKNOWN_CHECK = "unknown-check"
    UNPROTECTED = "unprotected-workload"
    EXPOSED = "exposed-workload"


DESCRIPTIONS: Final = {
    Check.DEAD_RULE: "A rule can never decide a connection.",
    Check.REDUNDANT_POLICY: "Deleting a policy would change no verdict.",
    Check.PRIORITY_CONFLICT: "Policies with the same tier and priority disagree about a connection.",
    Check.UNMATCHED_SELECTOR: "A selector or reference matches nothing.",
    Check.DNS_BLOCKED: "Egress rules block the cluster's DNS.",
    Check.SERVICE_BLOCKED: "Policies let no client use a port of a Service.",
    Check.SERVICE_PORT: "A rule names the port of a Service instead of its targetPort.",
    Check.CLUSTER_IP: "An IP block names a ClusterIP, which policies never see.",
    Check.UNKNOWN_PORT_NAME: "No selected Pod has a port with this name.",
    Check.EMPTY_FIELD: "An empty field makes a rule match all ports or peers.",
    Check.UNKNOWN_CHECK: "An annotation silences a check that does not exist.",
    Check.UNPROTECTED: "No ingress policy applies to a workload.",
    Check.EXPOSED: "A workload's policies admit every address.",
}


class Finding(NamedTuple):
    """A mistake in the field ``path`` of an object or, with ``is_note``, something that may be intended.

    The annotation of a ``related`` object silences it too.
    """

    check: Check
    key: ObjectKey
    path: FieldPath
    message: str
    is_note: bool = False
    related: tuple[ObjectKey, ...] = ()


def policy_key(source: Source) -> ObjectKey:
    return POLICY_TYPES[source.type], source.namespace, source.name


def pod_keys(members: Iterable[Member]) -> list[ObjectKey]:
    return [(Pod, each.namespace, each.name) for each in members if each.is_known_pod]


def rule_path(rule: Rule) -> FieldPath:
    return "spec", SECTIONS[rule.direction], rule.position


def rule_text(rule: Rule, context: Source) -> str:
    """Name a rule and its action, and its policy unless that is ``context``."""
    action = "" if rule.tier is None else f" ({rule.action}{', layer 7' * rule.layer7})"
    owner = "" if rule.policy == context else f" of {words.policy(rule.policy)}"
    return f"rule {words.rule(rule)}{action}{owner}"


def effect(rule: Rule) -> object:
    """Return a value that is equal for rules that treat the connections they match alike."""
    return rule.action, frozenset(rule.requests)
