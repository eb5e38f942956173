"""Feature gates: their names, stages, defaults and state in this process.

The table has the 34 gates of Antrea v2.7, plus those of v1.15 to v2.6 that were removed. A removed gate can
be enabled only by name, and is listed only then. Other names are errors or warnings (see ``strict``).
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from runtime.errors import ConfigurationError


class Stage(enum.Enum):
    ALPHA = "ALPHA"
    BETA = "BETA"
    GA = "GA"
    DEPRECATED = "DEPRECATED"
    REMOVED = "REMOVED"


@dataclass(frozen=True, slots=True)
class Gate:
    name: str
    components: str  # "A" agent, "C" controller, "AC" both
    default: bool
    stage: Stage
    releases: str  # the first release of each stage, oldest first
    locked: bool = False  # cannot be switched away from its default


def _table(text: str) -> dict[str, Gate]:
    gates = {}
    for line in text.strip().splitlines():
        name, components, default, stage, releases = line.split(maxsplit=4)
        gates[name] = Gate(
            name, components, default.startswith("on"), Stage(stage), releases, default == "on!"
        )
    return gates


# The fields of ``Gate``; "on!" is on and locked. The defaults are upstream's, except that
# PreferSameTrafficDistribution is on, as in kube-proxy.
GATES: Mapping[str, Gate] = _table("""
AntreaProxy                   A  on   GA         alpha 0.8, beta 0.11, GA 1.14
EndpointSlice                 A  on!  GA         alpha 0.13, beta 1.11, GA 1.14
TopologyAwareHints            A  on!  GA         alpha 1.8, beta 1.12, GA 2.5
ServiceTrafficDistribution    A  on!  GA         beta 2.2, GA 2.5
PreferSameTrafficDistribution A  on   ALPHA      alpha 2.5
CleanupStaleUDPSvcConntrack   A  on   BETA       alpha 1.13, beta 2.1
LoadBalancerModeDSR           A  off  ALPHA      alpha 1.13
AntreaPolicy                  AC on   BETA       alpha 0.8, beta 1.0
Traceflow                     AC on   BETA       alpha 0.8, beta 0.11
PacketCapture                 A  off  ALPHA      alpha 2.2
FlowExporter                  A  off  ALPHA      alpha 0.9
NetworkPolicyStats            AC on   BETA       alpha 0.10, beta 1.2
NodePortLocal                 A  on   GA         alpha 0.13, beta 1.4, GA 1.14
Egress                        AC on   BETA       alpha 1.0, beta 1.6
EgressTrafficShaping          A  off  ALPHA      alpha 1.14
EgressSeparateSubnet          A  on   BETA       alpha 1.15, beta 2.3
NodeIPAM                      C  on   BETA       alpha 1.4, beta 1.12
AntreaIPAM                    AC off  ALPHA      alpha 1.4
Multicast                     AC on   BETA       alpha 1.5, beta 1.12
Multicluster                  AC off  ALPHA      alpha 1.7
SecondaryNetwork              A  off  ALPHA      alpha 1.5
ServiceExternalIP             AC on   BETA       alpha 1.5, beta 2.3
TrafficControl                A  off  ALPHA      alpha 1.7
IPsecCertAuth                 AC off  ALPHA      alpha 1.7
ExternalNode                  A  off  ALPHA      alpha 1.8
SupportBundleCollection       AC off  ALPHA      alpha 1.10
L7NetworkPolicy               AC off  ALPHA      alpha 1.10
AdminNetworkPolicy            C  off  DEPRECATED alpha 1.13, deprecated 2.7
ClusterNetworkPolicy          C  off  ALPHA      alpha 2.7
NodeNetworkPolicy             A  off  ALPHA      alpha 1.15
NodeLatencyMonitor            A  off  ALPHA      alpha 2.1
BGPPolicy                     A  off  ALPHA      alpha 2.1
NFTablesHostNetworkMode       A  off  ALPHA      alpha 2.5
AntreaNodeConfig              A  on   BETA       beta 2.7
""")

REMOVED: Mapping[str, Gate] = _table("""
L7FlowExporter                A  off  ALPHA      alpha 1.15, deprecated 2.5, removed 2.6
""")

# A gate on the left does nothing without those on the right.
REQUIRES: Mapping[str, tuple[str, ...]] = {
    "SecondaryNetwork": ("AntreaIPAM",),
    "ClusterNetworkPolicy": ("AntreaPolicy",),
    "AdminNetworkPolicy": ("AntreaPolicy",),
}

_KNOWN = {**GATES, **REMOVED}
GROUPS = {"AllAlpha": Stage.ALPHA, "AllBeta": Stage.BETA}


class FeatureGates:
    """The feature gates of one process. AllAlpha and AllBeta override defaults; named gates override both."""

    def __init__(
        self,
        component: str,
        overrides: Mapping[str, bool] | None = None,
        source: str = "",
        *,
        strict: bool = True,
    ) -> None:
        """Apply ``overrides`` to the default gates of ``component``: "A" (agent) or "C" (controller).

        ``source`` names the file in error messages. Gates of the other component are accepted, as upstream
        does, and reported by ``without_effect``. Unless ``strict``, an unknown gate, or a change to a locked
        one, is ignored and reported in ``warnings``.
        """
        self.warnings: list[str] = []
        overrides = overrides or {}
        where = f" in {source}" if source else ""
        self.component = component
        self._enabled = {name: gate.default for name, gate in _KNOWN.items()}
        for group, stage in GROUPS.items():
            if group in overrides:
                for name, gate in GATES.items():
                    if gate.stage is stage:
                        self._enabled[name] = overrides[group]
        for name, value in overrides.items():
            if not isinstance(value, bool):
                raise ConfigurationError(
                    f"The value of featureGates.{name}{where} is {value!r}: write true or false."
                )
            if name in GROUPS:
                continue
            known = _KNOWN.get(name)
            if known is None:
                problem = f"featureGates{where} names {name!r}, which is no feature gate of Antrea"
                remedy = f"remove it or correct its spelling{_suggestion(name, GATES)}."
                if strict:
                    raise ConfigurationError(f"{problem}: {remedy}")
                self.warnings.append(f"{problem} and is ignored: {remedy}")
                continue
            if known.locked and value != known.default:
                # Antrea v2.4 and earlier could turn these gates off.
                problem = f"featureGates.{name}{where} cannot be {str(value).lower()}"
                remedy = "the feature is generally available and its gate is locked; remove the line."
                if strict:
                    raise ConfigurationError(f"{problem}: {remedy}")
                self.warnings.append(f"{problem} and is ignored: {remedy}")
                continue
            self._enabled[name] = value
        for name, needed in REQUIRES.items():
            missing = [other for other in needed if self._enabled[name] and not self._enabled[other]]
            if missing and overrides.get(name) and component in GATES[name].components:
                raise ConfigurationError(
                    f"featureGates.{name}{where} needs {', '.join(missing)}: "
                    f"enable that gate too, or remove {name}."
                )
        self._overrides = dict(overrides)

    def enabled(self, name: str) -> bool:
        """Whether the gate is on. An unknown name is a programming error and raises KeyError."""
        if name not in self._enabled:
            raise KeyError(f"{name} is no feature gate: give it a row in GATES of runtime/features.py")
        return self._enabled[name]

    def without_effect(self, implemented: Iterable[str]) -> list[str]:
        """Return the configured gates that are not in ``implemented``."""
        known = set(implemented)
        return sorted(name for name in self._overrides if name not in known and name in _KNOWN)

    def status(self, component: str | None = None) -> list[tuple[Gate, bool]]:
        """The gates of a component, sorted by name, with their state."""
        wanted = component or self.component
        return [
            (gate, self._enabled[name])
            for name, gate in sorted(_KNOWN.items())
            if wanted in gate.components and (name in GATES or self._enabled[name])
        ]


def _suggestion(name: str, known: Iterable[str]) -> str:
    import difflib

    close = difflib.get_close_matches(name, known, n=1)
    return f" (did you mean {close[0]}?)" if close else ""
