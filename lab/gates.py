"""Which of a lab's feature gates go to which daemon: each warns of those that are not its own."""

from __future__ import annotations

from typing import Any

from lab.directory import LabFacts
from runtime import yamlwriting
from runtime.features import GATES, REMOVED

# Upstream lists these two for the agent alone, but the controller heeds them.
_SHARED = ("ExternalNode", "AntreaNodeConfig")


def of_agents(facts: LabFacts) -> dict[str, bool]:
    return _of("A", facts)


def of_controller(facts: LabFacts) -> dict[str, bool]:
    return _of("C", facts)


def _of(component: str, facts: LabFacts) -> dict[str, bool]:
    foreign = {name for name, gate in {**GATES, **REMOVED}.items() if component not in gate.components}
    return {name: on for name, on in facts.feature_gates.items() if name in _SHARED or name not in foreign}


def config_maps(facts: LabFacts) -> list[dict[str, Any]]:
    """Where the controller reads the agents' gates for ``antctl get featuregates``, if they differ."""
    chosen = {**(facts.agent_settings.get("featureGates") or {}), **of_agents(facts)}
    if chosen.items() <= of_controller(facts).items():
        return []
    text = "# A lab's agents do not read this: use antrea-lab up --feature-gates or --agent-config.\n"
    text += yamlwriting.dump({**facts.agent_settings, "featureGates": chosen})
    return [
        {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": "antrea-config", "namespace": "kube-system"},
            "data": {"antrea-agent.conf": text},
        }
    ]
