"""Feature gates: their names, stages, defaults and state in this process.

The table has the 34 gates of Antrea v2.7, plus those of v1.15 to v2.6 that were removed. A removed gate can
be enabled only by name, and is listed only then. Other names are errors or warnings (see ``strict``).
"""

from __future__ import annotations

import enum
import re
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
    description: str = ""  # Markdown, for docs/reference/feature-gates.md

    def is_read_by(self, component: str) -> bool:
        """Upstream reports two gates only for the agent, although the controller reads them too."""
        return component in self.components or self.name in ("ExternalNode", "AntreaNodeConfig")


def _table(text: str) -> dict[str, Gate]:
    gates = {}
    for entry in re.split(r"\n(?! )", text.strip()):
        line, *description = map(str.strip, entry.splitlines())
        name, components, default, stage, releases = line.split(maxsplit=4)
        enabled, locked = default.startswith("on"), default == "on!"
        gates[name] = Gate(name, components, enabled, Stage(stage), releases, locked, " ".join(description))
    return gates


# The fields of ``Gate``; "on!" is on and locked. The defaults are upstream's, except that
# PreferSameTrafficDistribution is on, as in kube-proxy.
GATES: Mapping[str, Gate] = _table("""
AntreaProxy                   A  on   GA         alpha 0.8, beta 0.11, GA 1.14
    Load-balances [Services](docs/tasks/services.md) in Open vSwitch, unless `antreaProxy.enable` is `false`.
EndpointSlice                 A  on!  GA         alpha 0.13, beta 1.11, GA 1.14
    Reads the endpoints of Services from EndpointSlices.
TopologyAwareHints            A  on!  GA         alpha 1.8, beta 1.12, GA 2.5
    Prefers the Service endpoints that have a hint for the client's zone.
ServiceTrafficDistribution    A  on!  GA         beta 2.2, GA 2.5
    Honors `spec.trafficDistribution` of Services.
PreferSameTrafficDistribution A  on   ALPHA      alpha 2.5
    Prefers endpoints on the client's Node for Services with `trafficDistribution: PreferSameNode`.
CleanupStaleUDPSvcConntrack   A  on   BETA       alpha 1.13, beta 2.1
    Deletes the UDP conntrack entries of a Service address or port when it is removed.
LoadBalancerModeDSR           A  off  ALPHA      alpha 1.13
    Allows direct server return for [Services](docs/tasks/services.md#settings).
AntreaPolicy                  AC on   BETA       alpha 0.8, beta 1.0
    Enforces [Antrea-native policies](docs/tasks/policies.md), with their Tiers and Groups.
Traceflow                     AC on   BETA       alpha 0.8, beta 0.11
    [Traces packets](docs/tasks/traceflow.md) through the Pod network.
PacketCapture                 A  off  ALPHA      alpha 2.2
    [Captures a Pod's packets](docs/tasks/packetcapture.md) to a file.
FlowExporter                  A  off  ALPHA      alpha 0.9
    [Exports flow records](docs/tasks/flow-export.md) to FlowExporterDestinations and, with
    `flowExporter.enable`, to the configured collector.
NetworkPolicyStats            AC on   BETA       alpha 0.10, beta 1.2
    Counts [the sessions, packets and bytes of each policy](docs/tasks/policy-statistics.md).
NodePortLocal                 A  on   GA         alpha 0.13, beta 1.4, GA 1.14
    [Maps Node ports to Pods](docs/tasks/nodeportlocal.md). Also set `nodePortLocal.enable`.
Egress                        AC on   BETA       alpha 1.0, beta 1.6
    Gives Pod traffic that leaves the cluster [a fixed source address](docs/tasks/egress.md).
EgressTrafficShaping          A  off  ALPHA      alpha 1.14
    Enforces the `bandwidth` limit of an [Egress](docs/tasks/egress.md).
EgressSeparateSubnet          A  on   BETA       alpha 1.15, beta 2.3
    Allows Egress IPs outside the Nodes' subnet, from an ExternalIPPool with `subnetInfo`.
NodeIPAM                      C  on   BETA       alpha 1.4, beta 1.12
    Allocates [Pod CIDRs to Nodes](docs/tasks/node-ipam.md). Also set `nodeIPAM.enableNodeIPAM`.
AntreaIPAM                    AC off  ALPHA      alpha 1.4
    Allocates Pod addresses from [IPPools](docs/tasks/ip-pools.md), for bridging mode and secondary networks.
Multicast                     AC on   BETA       alpha 1.5, beta 1.12
    Forwards IPv4 [multicast](docs/tasks/multicast.md) for Pods. Also set `multicast.enable`.
Multicluster                  AC off  ALPHA      alpha 1.7
    Extends Services and policies across [several clusters](docs/tasks/multicluster.md). Also set
    `multicluster.enableGateway`.
SecondaryNetwork              A  off  ALPHA      alpha 1.5
    Gives Pods [additional VLAN or SR-IOV interfaces](docs/tasks/secondary-networks.md).
ServiceExternalIP             AC on   BETA       alpha 1.5, beta 2.3
    Allocates [LoadBalancer Service addresses](docs/tasks/egress.md#loadbalancer-service-addresses) from
    ExternalIPPools.
TrafficControl                A  off  ALPHA      alpha 1.7
    [Mirrors or redirects](docs/tasks/traffic-control.md) Pod traffic.
IPsecCertAuth                 AC off  ALPHA      alpha 1.7
    Issues certificates for [IPsec](docs/tasks/encryption.md). Also set `ipsec.authenticationMode: cert`.
ExternalNode                  A  off  ALPHA      alpha 1.8
    Enforces policies on [machines outside the cluster](docs/tasks/external-nodes.md).
SupportBundleCollection       AC off  ALPHA      alpha 1.10
    Uploads [support bundles](docs/operations/supportbundles.md) from Nodes to a file server.
L7NetworkPolicy               AC off  ALPHA      alpha 1.10
    Enforces [layer 7 rules](docs/tasks/layer7.md), such as those for HTTP and TLS.
AdminNetworkPolicy            C  off  DEPRECATED alpha 1.13, deprecated 2.7
    Enforces the AdminNetworkPolicy and BaselineAdminNetworkPolicy of `policy.networking.k8s.io`.
ClusterNetworkPolicy          C  off  ALPHA      alpha 2.7
    Enforces the ClusterNetworkPolicy of `policy.networking.k8s.io`, not Antrea's own kind of that name.
NodeNetworkPolicy             A  off  ALPHA      alpha 1.15
    Enforces [policies for the Nodes' own traffic](docs/tasks/node-policies.md).
NodeLatencyMonitor            A  off  ALPHA      alpha 2.1
    Measures [round-trip times between Nodes](docs/tasks/node-latency.md).
BGPPolicy                     A  off  ALPHA      alpha 2.1
    Advertises Service, Pod and Egress addresses with [BGP](docs/tasks/bgp.md).
NFTablesHostNetworkMode       A  off  ALPHA      alpha 2.5
    Allows `hostNetworkMode: nftables`. The agent writes the same nftables rules without it.
AntreaNodeConfig              A  on   BETA       beta 2.7
    Applies AntreaNodeConfigs, which configure
    [the secondary bridge](docs/tasks/secondary-networks.md#configure-the-bridge) of selected Nodes.
""")

REMOVED: Mapping[str, Gate] = _table("""
L7FlowExporter                A  off  ALPHA      alpha 1.15, deprecated 2.5, removed 2.6
    Adds [HTTP requests](docs/tasks/flow-export.md#export-http-requests-l7flowexporter) to flow records. Also
    turn on `FlowExporter`.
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
