"""One record for each other network plugin: how to recognize it, what it may provide, and what it leaves."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import Literal, NamedTuple


class Prefixes(NamedTuple):
    """The beginnings of the names that a plugin uses on a Node."""

    devices: tuple[str, ...] = ()
    chains: tuple[str, ...] = ()
    sets_and_tables: tuple[str, ...] = ()  # ipsets and nftables tables


class Sign(NamedTuple):
    """Evidence that a feature is in use: a value under ``key`` that matches the regular expression.

    ``source`` says where the key is:

    - ``annotation``: on a Node
    - ``setting``: in the environment of the plugin's containers, or in its ConfigMap
    - ``resource``: it names a CRD, and the values are its objects' specs as JSON
    """

    source: Literal["annotation", "setting", "resource"]
    key: str
    pattern: str = "."


@dataclass(frozen=True, slots=True)
class Plugin:
    """None means that the answer is not known. An empty tuple means that the plugin has no such thing."""

    name: str

    # How it is installed.
    daemon_sets: tuple[str, ...] = ()
    container: str = ""  # that tells a variant from the plugin with the same DaemonSets
    config_map: str = ""
    operator: str = ""  # a Deployment that would restore the DaemonSet, or taint the Nodes that lack its Pod
    newest: tuple[int, int] | None = None  # the last minor version that this record describes
    own_device: str = ""  # a prefix that shows the plugin even if it runs outside of Pods, as in k3s

    # What it may provide.
    enforces_network_policies: bool | None = None
    may_handle_services: bool = True
    encryption: tuple[Sign, ...] | None = None
    bgp: tuple[Sign, ...] | None = None
    policies: tuple[str, ...] | None = None  # the CRDs of its own kinds
    features: Mapping[str, tuple[Sign, ...]] = field(default_factory=dict)  # any others, by description

    # What it leaves on a Node.
    names: Prefixes = field(default_factory=Prefixes)
    borrowed_devices: tuple[
        str, ...
    ] = ()  # of the kernel or Open vSwitch; they only lose addresses and routes
    route_protocols: tuple[str, ...] = ()
    pools: str = ""  # the CRD whose spec.cidr is a further Pod range
    ebpf: tuple[Sign, ...] | bool = False  # whether eBPF programs outlive its Pods
    ebpf_remedy: str = ""


def _resources(group: str, *plurals: str) -> tuple[Sign, ...]:
    return tuple(Sign("resource", f"{plural}.{group}") for plural in plurals)


def _calico(*plurals: str, pattern: str = ".") -> tuple[Sign, ...]:
    groups = ("crd.projectcalico.org", "projectcalico.org")
    return tuple(Sign("resource", f"{plural}.{group}", pattern) for plural in plurals for group in groups)


def _is_on(*keys: str) -> tuple[Sign, ...]:
    return tuple(Sign("setting", key, "(?i)^true$") for key in keys)


FLANNEL_BACKEND = "flannel.alpha.coreos.com/backend-type"
FLANNEL = Plugin(
    "Flannel",
    daemon_sets=("kube-flannel", "kube-flannel-ds"),
    newest=(0, 28),
    own_device="flannel",
    enforces_network_policies=False,
    may_handle_services=False,
    encryption=(Sign("annotation", FLANNEL_BACKEND, "wireguard|ipsec|extension"),),
    bgp=(),
    policies=(),
    names=Prefixes(("flannel",), ("FLANNEL-",), ("flannel-",)),
)
_FLANNEL_WITH_POLICIES = replace(
    FLANNEL,
    name="Flannel with network policies",
    container="kube-network-policies",
    own_device="",
    enforces_network_policies=True,
    names=FLANNEL.names._replace(sets_and_tables=("flannel-", "kube-network-policies")),
)
_CALICO = Plugin(
    "Calico",
    daemon_sets=("calico-node",),
    operator="tigera-operator",
    newest=(3, 31),
    own_device="vxlan.calico",
    enforces_network_policies=True,
    encryption=(
        Sign("annotation", "projectcalico.org/WireguardPublicKey"),
        Sign("annotation", "projectcalico.org/WireguardPublicKeyV6"),
        *_calico("felixconfigurations", pattern='"wireguardEnabled(V6)?": true'),
        *_is_on("FELIX_WIREGUARDENABLED", "FELIX_WIREGUARDENABLEDV6"),
    ),
    bgp=_calico("bgppeers"),
    policies=tuple(each.key for each in _calico("networkpolicies", "globalnetworkpolicies")),
    features={
        "protection of hosts": _calico("hostendpoints"),
        "addresses for LoadBalancer Services": _calico("ippools", pattern='"LoadBalancer"'),
    },
    names=Prefixes(
        ("vxlan.calico", "vxlan-v6.calico", "wireguard.cali", "wg-v6.cali"),
        ("cali-",),
        ("cali4", "cali6", "calico"),
    ),
    borrowed_devices=("tunl0",),
    route_protocols=("80", "bird"),  # Felix's and BIRD's
    pools="ippools.crd.projectcalico.org",
    ebpf=(
        *_calico("felixconfigurations", pattern='"bpfEnabled": true'),
        Sign("resource", "installations.operator.tigera.io", '"linuxDataplane": "BPF"'),
        *_is_on("FELIX_BPFENABLED"),
    ),
    ebpf_remedy="Turn Calico's eBPF mode off first, or reboot each Node afterwards.",
)
_CANAL = replace(
    _CALICO,
    name="Canal",
    daemon_sets=("canal", "rke2-canal"),
    own_device="",
    encryption=(*(FLANNEL.encryption or ()), *(_CALICO.encryption or ())),
    names=Prefixes(*(first + second for first, second in zip(FLANNEL.names, _CALICO.names, strict=True))),
    borrowed_devices=(),
)
_CILIUM = Plugin(
    "Cilium",
    daemon_sets=("cilium",),
    config_map="cilium-config",
    operator="cilium-operator",
    newest=(1, 18),
    own_device="cilium_",
    enforces_network_policies=True,
    encryption=_is_on("enable-wireguard", "enable-ipsec", "enable-ztunnel"),
    bgp=_resources("cilium.io", "ciliumbgppeeringpolicies", "ciliumbgpclusterconfigs"),
    policies=("ciliumnetworkpolicies.cilium.io", "ciliumclusterwidenetworkpolicies.cilium.io"),
    features={
        "egress gateways": _resources("cilium.io", "ciliumegressgatewaypolicies"),
        "addresses for LoadBalancer Services": _resources(
            "cilium.io", "ciliumloadbalancerippools", "ciliuml2announcementpolicies"
        ),
        "local redirects": _resources("cilium.io", "ciliumlocalredirectpolicies"),
        "Ingress and Gateway API": _is_on("enable-ingress-controller", "enable-gateway-api"),
        "cluster mesh": (Sign("setting", "cluster-id", "^[1-9]"),),
        "isolation of Pods that no policy selects": (Sign("setting", "enable-policy", "^always$"),),
    },
    names=Prefixes(("cilium_", "lxc_health"), ("CILIUM_", "OLD_CILIUM_"), ("cilium_",)),
    ebpf=True,
    ebpf_remedy="Run cilium-dbg post-uninstall-cleanup on each Node afterwards, or reboot it.",
)
_KNOWN = (
    FLANNEL,
    _FLANNEL_WITH_POLICIES,
    _CALICO,
    _CANAL,
    _CILIUM,
    replace(_CILIUM, name="GKE Dataplane V2", daemon_sets=("anetd",), own_device="", encryption=None),
    Plugin("Amazon VPC CNI", ("aws-node",), may_handle_services=False, encryption=(), bgp=()),
    Plugin(
        "kindnet",
        ("kindnet",),
        may_handle_services=False,
        bgp=(),
        policies=(),
        names=Prefixes(chains=("KIND-MASQ-AGENT",), sets_and_tables=("kindnet-",)),
    ),
    Plugin("Kube-OVN", ("kube-ovn-cni",), borrowed_devices=("ovn0",)),
    Plugin("kube-router", own_device="kube-bridge"),  # its DaemonSet can also run beside another plugin
    Plugin("OVN-Kubernetes", ("ovnkube-node",), borrowed_devices=("ovn-k8s-mp0",)),
    Plugin(
        "Weave Net",
        ("weave-net",),
        may_handle_services=False,
        encryption=(Sign("setting", "WEAVE_PASSWORD"),),
        bgp=(),
        policies=(),
        names=Prefixes(("weave", "vethwe-"), ("WEAVE",), ("weave-",)),
    ),
)
KNOWN: Mapping[str, Plugin] = {plugin.name: plugin for plugin in _KNOWN}


def named(name: str) -> Plugin:
    """Return a plugin's record. That of an unknown plugin claims nothing."""
    return KNOWN.get(name) or Plugin(name)


def of_daemon_set(name: str, containers: Collection[str] = ()) -> Plugin | None:
    """Return the plugin that a DaemonSet with these containers runs."""
    name = re.sub(r"-(amd64|arm64)$", "", name)
    found = (each for each in _KNOWN if name in each.daemon_sets and each.container in ("", *containers))
    return max(found, key=lambda each: bool(each.container), default=None)
