"""Split a lab's feature gates by daemon, since each warns about gates that are not its own."""

from __future__ import annotations

from typing import Any

from lab.directory import LabFacts
from runtime import yamlwriting
from runtime.features import GATES, REMOVED


def of_agents(facts: LabFacts) -> dict[str, bool]:
    return _of("A", facts)


def has_bgp(facts: LabFacts) -> bool:
    return _has_alpha_gate(facts, "BGPPolicy")


def has_layer7(facts: LabFacts) -> bool:
    return _has_alpha_gate(facts, "L7NetworkPolicy")


def _has_alpha_gate(facts: LabFacts, name: str) -> bool:
    chosen = {**(facts.agent_settings.get("featureGates") or {}), **facts.feature_gates}
    return facts.with_nodes and bool(chosen.get(name, chosen.get("AllAlpha")))


def of_controller(facts: LabFacts) -> dict[str, bool]:
    return _of("C", facts)


def _of(component: str, facts: LabFacts) -> dict[str, bool]:
    foreign = {name for name, gate in {**GATES, **REMOVED}.items() if not gate.is_read_by(component)}
    return {name: on for name, on in facts.feature_gates.items() if name not in foreign}


def config_maps(facts: LabFacts) -> list[dict[str, Any]]:
    """Build the ConfigMap for ``antctl get featuregates``, if agent and controller gates differ."""
    chosen = {**(facts.agent_settings.get("featureGates") or {}), **of_agents(facts)}
    same = chosen.items() <= of_controller(facts).items() and not facts.controller_settings.get(
        "featureGates"
    )
    if same and not facts.clusterset:  # `mc join` reads it too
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
