"""Load and validate antrea-agent.conf: upstream's keys, and a few more for agents that share a file system.

Feature sections are in this package's modules. Every key of Antrea v1.15 to v2.7 is accepted. A key without
effect here is marked ``Inert``: its type is checked, and it is logged once at startup.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from ipaddress import ip_network
from pathlib import Path
from typing import Annotated

from msgspec import field

from agent.config.audit import AuditLogging
from agent.config.egress import Egress, Memberlist
from agent.config.externalnode import ExternalNode
from agent.config.flowexport import OLD_KEYS, FlowExporter
from agent.config.ipsec import IPsec
from agent.config.limits import NamespaceLimits
from agent.config.multicast import Multicast
from agent.config.multicluster import Multicluster
from agent.config.nodeportlocal import NodePortLocal
from agent.config.packetcapture import PacketCapture
from agent.config.proxy import AntreaProxy
from agent.config.secondarynetwork import LINK_NAME, SecondaryNetwork
from agent.config.section import FeatureSection, is_cidr
from agent.config.wireguard import WireGuard
from agent.net.model import Acceleration, IPNetwork, TrafficMode, TunnelUse
from agent.net.wellknown import METADATA_SERVICES, TUNNEL_PORTS
from compat.deprecation import warn_renamed
from runtime import config, log, periods, tls
from runtime.config import Defaulted, Inert, Section, check
from runtime.configkeys import spellings, when_unset
from runtime.features import GATES, REMOVED, FeatureGates
from runtime.settings import DaemonConfig, check_address, check_server, host_warnings, notes, url_warnings

DEFAULT_PATH = "/etc/antrea/antrea-agent.conf"
LOG_DIRECTORY = "/var/log/antrea"
HOST_PREFIX = "/host"  # where the agent's Pod mounts the host's directories

TUNNEL_TYPES = ("geneve", "vxlan", "gre", "stt")
NODE_TYPES = ("k8sNode", "externalNode")
DATAPATHS = ("system", "netdev")
ENCRYPTION_MODES = ("none", "ipsec", "wireGuard")
_ALL_GATES = (*GATES, *REMOVED)
NEW_POD_ACTIONS = ("Wait", "Start")


class ClientConnection(Section):
    kubeconfig: str = ""
    """The path of a kubeconfig file with the server's address and the agent's credentials."""
    accept_content_types: Inert[str] = ""
    """The media types that upstream Antrea's client accepts."""
    content_type: Inert[str] = ""
    """The media type that upstream Antrea's client sends."""
    qps: Inert[float] = 0
    """The requests per second that upstream Antrea's client may send."""
    burst: Inert[int] = 0
    """The requests that upstream Antrea's client may send in a burst."""


class HostNetworkAcceleration(Section):
    enable: bool | None = True
    """In the `noEncap` and `hybrid` modes, let established connections between Pods skip the host's netfilter
    hooks."""


class AgentConfig(DaemonConfig):
    """The contents of antrea-agent.conf. The last block of keys is specific to antrea-py."""

    enable_prometheus_metrics: Annotated[bool | None, when_unset(True)] = None
    """Serve [Prometheus metrics](docs/operations/monitoring.md) at `/metrics` on `apiPort`. With
    `nodeType: externalNode`, the default is `false`."""
    client_connection: ClientConnection = field(default_factory=ClientConnection)
    """The connection to the Kubernetes API. By default, the agent uses its Pod's ServiceAccount."""
    antrea_client_connection: ClientConnection = field(default_factory=ClientConnection)
    """The connection to antrea-controller. A kubeconfig here takes precedence over `controllerAddress`."""
    cni_socket: str = ""
    """The path of the Unix socket that the CNI plugin connects to. If empty, `cni.sock` in `runDir`."""
    ovs_bridge: Defaulted[str] = "br-int"
    """The name of the Open vSwitch bridge that the agent creates for Pods, at most 15 characters."""
    ovs_datapath_type: Defaulted[Annotated[str, spellings(*DATAPATHS)]] = "system"
    """The Open vSwitch datapath: `system` (kernel), or `netdev` (userspace) for kernels without the
    `openvswitch` module."""
    ovs_run_dir: Defaulted[str] = "/var/run/openvswitch"
    """The directory that contains the sockets of Open vSwitch."""
    host_gateway: Defaulted[str] = "antrea-gw0"
    """The name of the interface between the bridge and the host network, at most 15 characters. An existing
    gateway keeps its name until the Node reboots."""
    traffic_encap_mode: Defaulted[Annotated[str, spellings(*(mode.value for mode in TrafficMode))]] = "encap"
    """[How Pod traffic travels between Nodes](docs/concepts/traffic-modes.md): `encap` (in a
    tunnel), `noEncap` (routed), `hybrid` (routed within a subnet, in a tunnel between subnets) or
    `networkPolicyOnly` (another CNI plugin carries it)."""
    no_snat: bool = field(name="noSNAT", default=False)
    """Keep a Pod's source address on traffic that leaves the cluster. Allowed only in the `noEncap` and
    `networkPolicyOnly` modes."""
    tunnel_type: Defaulted[Annotated[str, spellings(*TUNNEL_TYPES)]] = "geneve"
    """The tunnel protocol between Nodes: `geneve`, `vxlan`, `gre` or `stt`. `stt` works with neither
    encryption nor the userspace datapath. On the kernel datapath, an IPv6-only Node refuses `gre`."""
    tunnel_port: int = 0
    """The tunnel's destination port. 0 selects the standard port, which IPsec requires: 6081 for Geneve, 4789
    for VXLAN and 7471 for STT."""
    tunnel_csum: bool = False
    """Compute checksums for the outer headers of tunnel packets."""
    default_mtu: int = field(name="defaultMTU", default=0)
    """The MTU of Pod interfaces and the gateway, from 576 to 65535 bytes. 0 selects the transport interface's
    MTU minus the overhead of the tunnel and encryption."""
    host_proc_path_prefix: str = HOST_PREFIX
    """The directory under which the agent's container mounts the host's `/proc` and network namespaces. Use
    an empty string for an agent that runs outside a container."""
    disable_tx_checksum_offload: bool = field(name="disableTXChecksumOffload", default=False)
    """Turn off transmit checksum offload on the interfaces of new Pods, for example if the hardware's offload
    is faulty."""
    api_port: Defaulted[int] = 10350
    """The TCP port of the agent's API, which serves antctl, health probes and metrics."""
    tls_cipher_suites: str = ""
    """The API's TLS 1.2 cipher suites, separated by commas, such as
    `TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256`. If empty, the TLS library's defaults. TLS 1.3 suites are not
    configurable."""
    tls_min_version: str = ""
    """The minimum TLS version: `VersionTLS12` or `VersionTLS13`. An empty value or an older version means TLS
    1.2."""
    transport_interface: str = ""
    """The name of the interface for traffic between Nodes. If empty, the agent uses
    `transportInterfaceCIDRs`, or else the interface that has the Node's IP address."""
    egress: Egress = field(default_factory=Egress)
    """Settings for [Egresses](docs/tasks/egress.md)."""
    service_cidr: str = field(name="serviceCIDR", default="")
    """The IPv4 range of ClusterIPs. It is optional, because the agent also learns ClusterIPs from the
    cluster."""
    service_cidr_v6: str = field(name="serviceCIDRv6", default="")
    """The IPv6 range of ClusterIPs; see `serviceCIDR`."""

    pod_cidrs: str = field(name="podCIDRs", default="")
    """The cluster's Pod ranges, separated by commas. With `networkPolicyOnly`, Traceflow and strict
    Egresses need them if Pods do not get their addresses from the Nodes' Pod CIDRs. Encryption needs them if
    the agent cannot [discover them](docs/tasks/encryption.md#pod-ranges)."""
    snat_fully_random_ports: bool = False
    """Choose fully random source ports when translating Pod traffic that leaves the cluster."""
    traffic_encryption_mode: Defaulted[Annotated[str, spellings(*ENCRYPTION_MODES)]] = "none"
    """[Encryption](docs/tasks/encryption.md) of Pod traffic between Nodes: `none`, `ipsec` or `wireGuard`.
    Encryption requires the `encap` mode and the kernel datapath."""
    enable_ipsec_tunnel: bool = field(name="enableIPSecTunnel", default=False)
    """The Antrea 1.x form of `trafficEncryptionMode: ipsec`."""
    wire_guard: WireGuard = field(default_factory=WireGuard)
    """Settings for `trafficEncryptionMode: wireGuard`."""
    enable_bridging_mode: bool = False
    """Connect Pods that have addresses from [IPPools](docs/tasks/ip-pools.md) to the physical network.
    Requires the `AntreaIPAM` feature gate, the `noEncap` mode, `noSNAT` and `antreaProxy.enable`."""
    cluster_port: Defaulted[int] = 10351
    """The TCP and UDP port for [gossip between agents](#memberlist). It must differ from `apiPort`."""
    memberlist: Memberlist = field(default_factory=Memberlist)
    """The gossip protocol with which agents detect failed Nodes, for Egress IPs and Service external IPs."""
    flow_exporter: FlowExporter = field(default_factory=FlowExporter)
    """Settings for [flow export](docs/tasks/flow-export.md), which requires the `FlowExporter` feature gate.
    If an address, duration or protocol is invalid, the agent logs a warning and starts without it."""
    flow_collector_addr: str = ""
    """The Antrea 1.x name of `flowExporter.flowCollectorAddr`. It also turns on `flowExporter.enable`, unless
    that key is set."""
    flow_poll_interval: str = ""
    """The Antrea 1.x name of `flowExporter.flowPollInterval`."""
    active_flow_export_timeout: str = ""
    """The Antrea 1.x name of `flowExporter.activeFlowExportTimeout`."""
    idle_flow_export_timeout: str = ""
    """The Antrea 1.x name of `flowExporter.idleFlowExportTimeout`."""
    l7_flow_exporter: bool = field(name="L7FlowExporter", default=False)
    """Turn on the `L7FlowExporter` feature gate, unless `featureGates` sets it."""
    node_port_local: NodePortLocal = field(default_factory=NodePortLocal)
    """Settings for [NodePortLocal](docs/tasks/nodeportlocal.md)."""
    npl_port_range: Inert[str] = ""
    """A key of Antrea 1.x. Use `nodePortLocal.portRange`."""
    dns_server_override: str = ""
    """The DNS server that the agent queries for `fqdn` rules, as `HOST[:PORT]`. If empty, the `kube-dns`
    Service, or else the host's resolver."""
    fqdn_cache_min_ttl: int = field(name="fqdnCacheMinTTL", default=0)
    """The minimum time, in seconds, for which `fqdn` rules match a resolved address. Raise it if applications
    cache addresses for longer than their DNS TTL."""
    transport_interface_cidrs: list[str] = field(name="transportInterfaceCIDRs", default_factory=list)
    """Select the interface for traffic between Nodes by its address, which must be in one of these CIDRs.
    `transportInterface` takes precedence."""
    multicast: Multicast = field(default_factory=Multicast)
    """Settings for [multicast](docs/tasks/multicast.md)."""
    multicast_interfaces: Inert[list[str]] = []
    """A key of Antrea 1.x. Use `multicast.multicastInterfaces`."""
    antrea_proxy: AntreaProxy = field(default_factory=AntreaProxy)
    """Settings for the load balancing of [Services](docs/tasks/services.md)."""
    ipsec: IPsec = field(default_factory=IPsec)
    """Settings for `trafficEncryptionMode: ipsec`."""
    multicluster: Multicluster = field(default_factory=Multicluster)
    """Settings for [traffic to other clusters](docs/tasks/multicluster-gateways.md), which requires the
    `Multicluster` feature gate."""
    node_type: Defaulted[str] = "k8sNode"
    """`k8sNode`, or `externalNode` on a [machine outside the cluster](docs/tasks/external-nodes.md).
    `externalNode` requires the `ExternalNode` and `AntreaPolicy` feature gates."""
    external_node: ExternalNode = field(default_factory=ExternalNode)
    """Settings for `nodeType: externalNode`."""
    audit_logging: AuditLogging = field(default_factory=AuditLogging)
    """Rotation of the network policy audit log, `/var/log/antrea/networkpolicy/np.log`."""
    secondary_network: SecondaryNetwork = field(default_factory=SecondaryNetwork)
    """Settings for [additional Pod interfaces](docs/tasks/secondary-networks.md), which require the
    `SecondaryNetwork` and `AntreaIPAM` feature gates."""
    packet_in_rate: Defaulted[int] = 5000
    """The packets per second of each kind, such as logged, rejected or DNS packets, that Open vSwitch may
    [send to the agent](docs/reference/limits.md#packet-ins), from 1 to 1,000,000."""
    host_network_acceleration: HostNetworkAcceleration = field(default_factory=HostNetworkAcceleration)
    """Settings for [faster routed traffic](docs/operations/host-network.md#accelerate-routed-pod-traffic)."""
    host_network_mode: Defaulted[str] = "iptables"
    """`iptables`, or `nftables` with the `NFTablesHostNetworkMode` feature gate. The agent writes the same
    nftables rules with either value."""

    # antrea-py's own
    node_name: str = ""
    """The name of the agent's Node or ExternalNode. If empty, the `NODE_NAME` environment variable, or else
    the hostname."""
    run_dir: str = "/var/run/antrea"
    """The directory for the agent's state, such as policies, IDs, IPAM results and tokens."""
    cni_data_dir: str = "/var/lib/cni/networks"
    """The directory for Pod address allocations, in the format of the `host-local` plugin."""
    api_address: str = ""
    """The IP address on which the API listens. If empty, all IPv4 and IPv6 addresses."""
    controller_address: str = ""
    """The address of antrea-controller, as `HOST:PORT`. If empty, the endpoints of the `antrea` Service."""
    antrea_namespace: str = ""
    """The Namespace of antrea-controller. If empty, the `POD_NAMESPACE` environment variable, or else
    `kube-system`."""
    namespace_limits: NamespaceLimits = field(default_factory=NamespaceLimits)
    """How much of a Node one Namespace may use. Each value is at least 1.
    [Limits](docs/reference/limits.md#limits-on-each-node) describes what happens past each limit."""
    protect_nftables: bool = field(name="protectNFTables", default=False)
    """Keep the agent's rules when another program runs `nft flush ruleset`. Requires Linux 5.12 and the
    `antrea-nftables` DaemonSet, and is not allowed on external nodes. Read about
    [firewall reloads](docs/operations/host-network.md#keep-the-rules-during-a-firewall-reload) first."""
    tunnel_name: str = "antrea-tun0"
    """The name of the tunnel port on the bridge."""
    policy_wait_timeout: float = 5.0
    """How long, in seconds, the setup of a new Pod waits for its policies to be realized. After that, the
    container runtime must retry."""
    new_pods_without_controller: Annotated[str, spellings(*NEW_POD_ACTIONS)] = "Wait"
    """What a new Pod does while no controller is reachable, if a policy selects it or may treat it wrongly as
    a peer: `Wait`, or `Start` **without its policies and Egresses**."""
    packet_capture: PacketCapture = field(default_factory=PacketCapture)
    """Storage for the files of [packet captures](docs/tasks/packetcapture.md)."""
    allow_tunnel_packets_from_pods: bool = False
    """Let Pods send to [the Nodes' tunnel port](docs/operations/host-network.md#pods-and-the-tunnel-port).
    **Any Pod can then forge its source address.**"""
    accept_pod_traffic: bool = True
    """Make [the host's firewall](docs/operations/host-network.md#host-firewalls) (iptables, ufw or firewalld)
    accept Pod traffic and Antrea's ports."""
    controller_heartbeat_timeout: str = periods.HEARTBEAT.default
    """How long a controller may be silent before the agent switches to another replica, from `500ms` to
    `60s`. The only controller gets at least 10 s. See
    [failure detection](docs/operations/failure-detection.md)."""
    ovs_acceleration: Defaulted[Annotated[str, spellings(*(mode.value for mode in Acceleration))]] = "none"
    """How to [speed up the userspace datapath](docs/operations/userspace-datapath.md#accelerate-it): `none`,
    `segmentationOffload` or `afxdp`. Turning `segmentationOffload` on or off restarts Open vSwitch."""
    afxdp_max_pods: int = 4
    """With `ovsAcceleration: afxdp`, how many Pods of a Node get an AF_XDP port if they ask for one. Each
    port takes 78 MB of ovs-vswitchd's memory."""

    @property
    def metrics(self) -> bool:
        """Whether /metrics is served. By default it is, except on an external node."""
        given = self.enable_prometheus_metrics
        return self.node_type != "externalNode" if given is None else given

    @property
    def heartbeat_seconds(self) -> float:
        """How long a controller may be silent before the agent switches to another replica."""
        return periods.HEARTBEAT.seconds(self.controller_heartbeat_timeout)

    @property
    def acceleration(self) -> Acceleration:
        return Acceleration(self.ovs_acceleration)

    @property
    def encryption(self) -> str:
        return "ipsec" if self.enable_ipsec_tunnel else self.traffic_encryption_mode.lower()


@dataclass(frozen=True, slots=True)
class Settings:
    """The validated configuration, with values derived from it and from the environment."""

    config: AgentConfig
    gates: FeatureGates
    notes: tuple[str, ...]  # warnings to log once
    source: str
    node_name: str
    pod_name: str
    namespace: str  # of antrea-controller
    minimum_tls: ssl.TLSVersion | None = None
    cipher_suites: tuple[str, ...] = ()
    state_path: str = ""  # ANTREA_STATE_DIR, which the manifests set together with the mount

    @property
    def tls_key_type(self) -> tls.KeyType | None:
        return tls.required_key_type(self.cipher_suites)

    def apply_tls(self, context: ssl.SSLContext) -> None:
        """Apply the minimum TLS version and the cipher suites to the local API's context."""
        tls.apply(context, self.minimum_tls, self.cipher_suites)

    @property
    def external(self) -> bool:
        """Whether this is a machine outside of the cluster: an ExternalNode, without pods."""
        return self.config.node_type == "externalNode"

    @property
    def traffic_mode(self) -> TrafficMode:
        return TrafficMode.parse(self.config.traffic_encap_mode)

    @property
    def egress(self) -> bool:
        """Whether the Egress gate is on, in a mode that supports it."""
        bridging = self.config.enable_bridging_mode
        return self.gates.enabled("Egress") and self.traffic_mode.supports_egress(bridging=bridging)

    @property
    def egress_exempt(self) -> list[IPNetwork]:
        """The fixed destinations to which no Egress applies."""
        return [*self.config.egress.exceptions, *METADATA_SERVICES, *(() if self.egress else self.pod_cidrs)]

    @property
    def tunnel_use(self) -> TunnelUse:
        multicluster = self.config.multicluster.is_enabled(self.gates)
        return self.traffic_mode.tunnel_use(egress=self.egress, multicluster=multicluster)

    @property
    def encryption(self) -> str:
        """The encryption of inter-Node traffic: none, ipsec or wireguard."""
        return self.config.encryption

    @property
    def transport_subnets(self) -> tuple[IPNetwork, ...]:
        """The subnets in which to find the Node's transport address, unless transportInterface is set."""
        return tuple(ip_network(text, strict=False) for text in self.config.transport_interface_cidrs)

    @property
    def service_cidrs(self) -> list[IPNetwork]:
        """The configured ClusterIP ranges."""
        texts = (self.config.service_cidr, self.config.service_cidr_v6)
        return [ip_network(text, strict=False) for text in texts if text]

    @property
    def pod_cidrs(self) -> list[IPNetwork]:
        """The cluster-wide Pod CIDRs, for Traceflow and encryption. A Node lists at most its own."""
        return [
            ip_network(text.strip(), strict=False)
            for text in self.config.pod_cidrs.split(",")
            if text.strip()
        ]

    @property
    def run_dir(self) -> Path:
        return Path(self.config.run_dir)

    @property
    def state_dir(self) -> Path:
        """The directory for state that must survive a reboot. Without one, the run directory."""
        return Path(self.state_path or self.config.run_dir)

    @property
    def audit_log(self) -> Path:
        """The path of the network policy audit log."""
        return log.directory(LOG_DIRECTORY) / "networkpolicy" / "np.log"

    @property
    def cni_socket(self) -> Path:
        return Path(self.config.cni_socket) if self.config.cni_socket else self.run_dir / "cni.sock"

    @property
    def token_file(self) -> Path:
        """The path of the token that antctl uses on the Node (Antrea: apiserver/loopback-client-token)."""
        return self.run_dir / "apiserver" / "loopback-client-token"

    @property
    def proxy(self) -> bool:
        warn_renamed("Settings.proxy", "Settings.config.antrea_proxy.balances")
        return self.config.antrea_proxy.balances(self.gates)

    @property
    def egress_exceptions(self) -> list[IPNetwork]:
        warn_renamed("Settings.egress_exceptions", "Settings.config.egress.exceptions")
        return self.config.egress.exceptions

    @property
    def max_egress_ips(self) -> int:
        warn_renamed("Settings.max_egress_ips", "Settings.config.egress.most_ips")
        return self.config.egress.most_ips

    @property
    def node_ports(self) -> range:
        warn_renamed("Settings.node_ports", "Settings.config.node_port_local.ports")
        return self.config.node_port_local.ports(self.gates)


def load(path: str, heeded: Collection[str] = _ALL_GATES, *, strict: bool = True) -> Settings:
    """Read and validate the file; an empty path means the defaults. Raises ConfigurationError.

    ``heeded``: the feature gates that have an effect; setting any other produces a warning. ``strict``:
    unknown keys and feature gates are errors instead of warnings.
    """
    loaded = config.load(path, AgentConfig, strict=strict) if path else config.Loaded(AgentConfig(), [])
    return checked(loaded, path or "the defaults", heeded, strict=strict)


def checked(
    loaded: config.Loaded[AgentConfig],
    source: str,
    heeded: Collection[str] = _ALL_GATES,
    *,
    strict: bool = True,
) -> Settings:
    """Validate a decoded file, as `load` does. Raises ConfigurationError."""
    return _with_environment(_checked(loaded, source, heeded, strict))


def parse(text: str, source: str) -> Settings:
    """Validate the text of a file as the agent does, on any machine. Raises ConfigurationError.

    Unknown keys and feature gates are reported in ``notes``. The environment is not read, so ``node_name`` is
    empty unless the file sets it.
    """
    return _checked(config.parse(text, AgentConfig, source, strict=False), source, _ALL_GATES, strict=False)


def _with_environment(settings: Settings) -> Settings:
    """Add the agent's identity from its environment, and check the requirements that are set there."""
    value = settings.config
    required = os.environ.get("ANTREA_REQUIRE_ENCRYPTION")  # a user's file replaces the overlay's
    remedy = f"ANTREA_REQUIRE_ENCRYPTION is set; write {required}, or use an overlay without encryption"
    satisfied = not required or value.encryption != "none"
    check(satisfied, "trafficEncryptionMode", settings.source, value.traffic_encryption_mode, remedy)
    # Upstream reads "" as the default. For an agent outside a Pod, as in a lab, it means no prefix.
    if not value.host_proc_path_prefix and Path(HOST_PREFIX, "proc").is_dir():
        value.host_proc_path_prefix = HOST_PREFIX
    return replace(
        settings,
        node_name=value.node_name or os.environ.get("NODE_NAME", "") or os.uname().nodename.lower(),
        pod_name=os.environ.get("POD_NAME", ""),
        state_path=os.environ.get("ANTREA_STATE_DIR", ""),
        namespace=value.antrea_namespace or os.environ.get("POD_NAMESPACE", "") or settings.namespace,
    )


def _checked(
    loaded: config.Loaded[AgentConfig], source: str, heeded: Collection[str], strict: bool
) -> Settings:
    value = loaded.value
    check(1 <= value.api_port <= 65535, "apiPort", source, value.api_port, "a port is 1 to 65535")
    check(0 <= value.tunnel_port <= 65535, "tunnelPort", source, value.tunnel_port, "a port is 0 to 65535")
    check(
        value.default_mtu == 0 or 576 <= value.default_mtu <= 65535,
        "defaultMTU",
        source,
        value.default_mtu,
        "write 0 (derived from the transport device) or 576 to 65535",
    )
    check(
        value.tunnel_type in TUNNEL_TYPES,
        "tunnelType",
        source,
        value.tunnel_type,
        f"write one of {', '.join(TUNNEL_TYPES)}",
    )
    check(
        value.ovs_datapath_type in DATAPATHS,
        "ovsDatapathType",
        source,
        value.ovs_datapath_type,
        "write system (the kernel's datapath) or netdev (userspace)",
    )
    check(
        (value.ovs_datapath_type, value.tunnel_type) != ("netdev", "stt"),
        "tunnelType",
        source,
        value.tunnel_type,
        "Open vSwitch's userspace datapath (ovsDatapathType: netdev) has geneve, vxlan and gre",
    )
    check(
        value.traffic_encap_mode.lower() in [mode.value.lower() for mode in TrafficMode],
        "trafficEncapMode",
        source,
        value.traffic_encap_mode,
        f"write one of {', '.join(mode.value for mode in TrafficMode)}",
    )
    check(
        not value.no_snat or value.traffic_encap_mode.lower() in ("noencap", "networkpolicyonly"),
        "noSNAT",
        source,
        value.no_snat,
        "only with trafficEncapMode noEncap do routers know the pods' addresses; write false",
    )
    check(value.node_type in NODE_TYPES, "nodeType", source, value.node_type, "write k8sNode or externalNode")
    new_pods = value.new_pods_without_controller
    check(new_pods in NEW_POD_ACTIONS, "newPodsWithoutController", source, new_pods, "write Wait or Start")
    check(
        value.policy_wait_timeout > 0,
        "policyWaitTimeout",
        source,
        value.policy_wait_timeout,
        "write a number of seconds above 0",
    )
    check(
        1 <= value.packet_in_rate <= 1_000_000,
        "packetInRate",
        source,
        value.packet_in_rate,
        "write how many packets a second the agent may get of each kind, at least 1",
    )
    for key, text in (("serviceCIDR", value.service_cidr), ("serviceCIDRv6", value.service_cidr_v6)):
        check(not text or is_cidr(text), key, source, text, "write a CIDR, or nothing")
    for text in filter(None, map(str.strip, value.pod_cidrs.split(","))):
        check(is_cidr(text), "podCIDRs", source, text, "write CIDRs with commas between them, or nothing")
    port = value.cluster_port
    check(0 <= port <= 65535, "clusterPort", source, port, "write the number of a port, or 0 for 10351")
    for text in value.transport_interface_cidrs:
        check(is_cidr(text), "transportInterfaceCIDRs", source, text, "write subnets such as 192.0.2.0/24")
    periods.HEARTBEAT.check(value.controller_heartbeat_timeout, source)
    minimum = value.fqdn_cache_min_ttl
    check(minimum >= 0, "fqdnCacheMinTTL", source, minimum, "write 0 or more")
    check_server(value.kube_api_server_override, "kubeAPIServerOverride", source)
    check_server(value.controller_address, "controllerAddress", source)
    bridge = value.ovs_bridge
    check("/" not in bridge, "ovsBridge", source, bridge, "write a name such as br-int")
    if value.api_address:
        check_address(value.api_address, "apiAddress", source)
    value.flow_exporter.inherit({key: getattr(value, key) for key in OLD_KEYS})
    if value.l7_flow_exporter:
        value.feature_gates = {"L7FlowExporter": True, **value.feature_gates}
    gates = FeatureGates("A", value.feature_gates, source, strict=strict)
    if value.node_type == "externalNode":
        value.external_node.check(source, gates)
        # A copy of the redirect would send the packets that return from the bridge into it again.
        remedy = "it is not supported with nodeType externalNode; remove it"
        check(not value.protect_nftables, "protectNFTables", source, True, remedy)
    _check_encryption(value, source, gates)
    _check_acceleration(value, source, gates)
    _check_bridging(value, source, gates)
    _check_multicluster(value, source, gates)
    _check_host_network_mode(value.host_network_mode, source, gates)
    for name in value.__struct_fields__:
        if isinstance(section := getattr(value, name), FeatureSection):
            section.check(source, gates, TrafficMode.parse(value.traffic_encap_mode))
    remarks = notes(loaded, gates, heeded, source, "antrea-agent")
    remarks += tuple(value.flow_exporter.settle(source, gates))
    remarks += tuple(_warnings(value, source))
    return Settings(
        config=value,
        gates=gates,
        notes=remarks,
        source=source,
        node_name=value.node_name,
        pod_name="",
        namespace=value.antrea_namespace or "kube-system",
        minimum_tls=tls.minimum_version(value.tls_min_version, source),
        cipher_suites=tuple(tls.cipher_suites(value.tls_cipher_suites, source)),
    )


def _warnings(value: AgentConfig, source: str) -> Iterator[str]:
    """Report mistakes with which an agent can run on an existing Node, and which must not stop an upgrade."""
    yield from url_warnings(value.controller_address, "controllerAddress", source)
    yield from host_warnings(value.dns_server_override, "dnsServerOverride", source)
    for key, name in (("ovsBridge", value.ovs_bridge), ("hostGateway", value.host_gateway)):
        if not LINK_NAME.fullmatch(name):
            yield (
                f"{key} in {source} is {name!r}, which Linux may refuse as an interface name: "
                "write 1 to 15 letters, digits, '.', '_' or '-'."
            )
    if value.api_port == value.cluster_port:
        yield f"apiPort and clusterPort in {source} are equal, so Egress cannot find other Nodes: change one."


def _check_host_network_mode(mode: str, source: str, gates: FeatureGates) -> None:
    given = "hostNetworkMode", source, mode
    check(mode.lower() in ("iptables", "nftables"), *given, "write iptables or nftables")
    permitted = mode.lower() != "nftables" or gates.enabled("NFTablesHostNetworkMode")
    check(permitted, *given, "enable the feature gate NFTablesHostNetworkMode, or write iptables")


def _check_bridging(value: AgentConfig, source: str, gates: FeatureGates) -> None:
    mode = value.traffic_encap_mode
    for satisfied, remedy in (
        (gates.enabled("AntreaIPAM"), "AntreaIPAM feature gate must be enabled to configure bridging mode"),
        (mode.lower() == "noencap", f"Bridging mode requires 'noEncap' TrafficEncapMode, current: {mode}"),
        (value.no_snat, "Bridging mode requires noSNAT"),
        (value.antrea_proxy.balances(gates), "Bridging mode requires antreaProxy.enable"),
        (value.encryption == "none", "Bridging mode requires trafficEncryptionMode none"),
    ):
        check(satisfied or not value.enable_bridging_mode, "enableBridgingMode", source, True, remedy)


def _check_acceleration(value: AgentConfig, source: str, gates: FeatureGates) -> None:
    given, modes = ("ovsAcceleration", source, value.ovs_acceleration), [mode.value for mode in Acceleration]
    check(value.ovs_acceleration in modes, *given, f"write one of {', '.join(modes)}")
    check(value.afxdp_max_pods >= 0, "afxdpMaxPods", source, value.afxdp_max_pods, "write 0 or more")
    if value.acceleration is Acceleration.NONE:
        return
    offload = value.acceleration is Acceleration.SEGMENTATION_OFFLOAD
    for conflicts, other in (
        (value.ovs_datapath_type != "netdev", "the kernel datapath (ovsDatapathType: system)"),
        (value.node_type == "externalNode", "nodeType: externalNode"),
        (value.enable_bridging_mode, "enableBridgingMode"),
        (offload and value.disable_tx_checksum_offload, "disableTXChecksumOffload"),
        # Open vSwitch drops large packets for ERSPAN, and gives engines unfinished checksums.
        (offload and gates.enabled("TrafficControl"), "the feature gate TrafficControl"),
    ):
        check(not conflicts, *given, f"it does not work with {other}; change that, or write none")


def _check_multicluster(value: AgentConfig, source: str, gates: FeatureGates) -> None:
    if not value.multicluster.is_enabled(gates):
        return
    for satisfied, remedy in (
        (value.antrea_proxy.balances(gates), "multi-cluster Services require antreaProxy.enable"),
        (value.encryption == "none", "it requires trafficEncryptionMode none within the cluster"),
    ):
        check(satisfied, "multicluster.enableGateway", source, "true", remedy)
    if value.multicluster.encrypted:
        for satisfied, remedy in (
            (value.ovs_datapath_type == "system", "it requires ovsDatapathType system"),
            (value.tunnel_type != "stt", "it requires tunnelType geneve, vxlan or gre"),
        ):
            check(satisfied, "multicluster.trafficEncryptionMode", source, "wireGuard", remedy)


def _check_encryption(value: AgentConfig, source: str, gates: FeatureGates) -> None:
    key, mode = "trafficEncryptionMode", value.traffic_encryption_mode
    check(
        mode.lower() in map(str.lower, ENCRYPTION_MODES), key, source, mode, "write ipsec, wireGuard or none"
    )
    if value.encryption == "none":
        return
    given, off = (key, source, mode), "none"
    if value.enable_ipsec_tunnel:
        given, off = ("enableIPSecTunnel", source, "true"), "false"
        check(mode.lower() != "wireguard", *given, f"{key} says {mode}; leave one of them out")
    check(value.node_type != "externalNode", *given, f"nothing of an external node is encrypted; write {off}")
    readable = f"with trafficEncapMode {value.traffic_encap_mode} no tunnel could be encrypted; write {off}"
    check(value.traffic_encap_mode.lower() == "encap", *given, readable)
    userspace = f"only tunnels of the kernel can be encrypted; write ovsDatapathType: system, or {off} here"
    check(value.ovs_datapath_type == "system", *given, userspace)
    kind, port = value.tunnel_type, value.tunnel_port
    check(kind != "stt", "tunnelType", source, kind, "it cannot be encrypted; write geneve, vxlan or gre")
    if value.encryption == "ipsec":
        usual = port in (0, TUNNEL_PORTS.get(kind, port))
        check(usual, "tunnelPort", source, port, "Open vSwitch's IPsec knows only the usual port; write 0")
        value.ipsec.check(source, gates)
