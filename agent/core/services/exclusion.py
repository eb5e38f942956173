"""Describe how a Node's label exclude-from-external-load-balancers affects Services, for Events."""

from __future__ import annotations

from agent.core.nodes.objects import EXCLUDE_LABEL


def stranded(node: str, service: str) -> tuple[str, str]:
    """Return the reason and note for a Service that the label leaves without a Node."""
    return "NoEligibleNode", (
        f"The address of Service {service} is not announced: its traffic policy is Local, and Node {node}, "
        f"which has its endpoints, has the label {EXCLUDE_LABEL}. "
        "Remove the label, or run the Service's Pods on other Nodes."
    )


def ignored(node: str) -> tuple[str, str]:
    """Return the reason and note for a Node that takes traffic despite the label."""
    return "ExclusionIgnored", (
        f"Node {node} announces Service addresses despite the label {EXCLUDE_LABEL}, "
        "because no Node without it can take over. Remove the label, or add such a Node."
    )
