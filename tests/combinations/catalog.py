"""Read catalog.yaml. A choice is the name of a feature, a traffic mode or an IP family."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import msgspec

from lab.agentsettings import merged
from lab.directory import FAMILIES, TRAFFIC_MODES

ENCRYPTIONS = ("ipsec", "wireguard")
REFUSAL_KINDS = {
    "validation": "`antctl install` and the agent reject the settings",
    "start": "the agent exits",
    "condition": "the object gets a condition",
    "event": "the Pod does not start, and gets an Event",
    "warning": "the agent logs a warning",
}
# CI runs one lab for each traffic mode and encryption. The soak tests repeat them with other IP families.
IN_CI = {
    "encap-dual-multicluster",
    "encap-ipv4-ipsec",
    "encap-dual-wireguard",
    "noEncap-ipv4-bridging-multicluster",
    "hybrid-ipv6",
    "networkPolicyOnly-dual",
}


class Entry(msgspec.Struct, frozen=True, rename="camel", forbid_unknown_fields=True):
    pass


class Feature(Entry):
    title: str
    page: str
    gates: tuple[str, ...] = ()
    settings: dict[str, Any] = {}
    objects: str = ""
    pod_annotations: dict[str, str] = {}
    opt_in: bool = False
    ipv4_only: bool = False


class Refusal(Entry):
    feature: str
    others: tuple[str, ...]
    by: str
    message: str


class Configuration(Entry, array_like=True):
    mode: str
    family: str
    opted_in: tuple[str, ...] = ()

    def __str__(self) -> str:
        return "-".join(self.named)

    @property
    def named(self) -> tuple[str, ...]:
        return (self.mode, self.family, *self.opted_in)

    @property
    def encrypted(self) -> bool:
        return any(name in ENCRYPTIONS for name in self.opted_in)

    @property
    def refusals(self) -> list[Refusal]:
        return [each for each in CATALOG.refusals if set(each.others) & set(self.named)]

    @property
    def features(self) -> list[str]:
        refused = {each.feature for each in self.refusals}
        usual = [name for name, each in CATALOG.features.items() if not each.opt_in and name not in refused]
        return [*usual, *self.opted_in]

    @property
    def choices(self) -> list[str]:
        return [*self.features, self.mode, self.family]


class Catalog(Entry):
    features: dict[str, Feature]
    other_gates: dict[str, list[str]]
    refusals: list[Refusal]
    configurations: list[Configuration]


CATALOG = msgspec.yaml.decode(Path(__file__).with_suffix(".yaml").read_bytes(), type=Catalog)
CHOICES = (*CATALOG.features, *TRAFFIC_MODES, *FAMILIES)


def are_alternatives(*pair: str) -> bool:
    """Return whether both choices are values of one setting."""
    return any(set(pair) <= set(values) for values in (TRAFFIC_MODES, FAMILIES, ENCRYPTIONS))


def is_covered(*pair: str) -> bool:
    return any(set(pair) <= set(each.choices) for each in CATALOG.configurations)


def is_refused(*pair: str) -> bool:
    return any(set(pair) == {each.feature, other} for each in CATALOG.refusals for other in each.others)


def agent_settings(*choices: str) -> dict[str, Any]:
    """Return antrea-agent.conf for these choices. Later ones take precedence."""
    settings: dict[str, Any] = {}
    for choice in choices:
        if feature := CATALOG.features.get(choice):
            gates = dict.fromkeys(feature.gates, True)
            settings = merged({**feature.settings, "featureGates": gates}, settings)
        elif choice in TRAFFIC_MODES:
            settings["trafficEncapMode"] = choice
            settings["noSNAT"] = choice == "noEncap" and settings.get("noSNAT", False)
    return settings
