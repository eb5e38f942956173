"""antrea-agent.conf: upstream's keys, and a few of our own for agents that share a file system.

A feature's own section is described in ``config.py`` of its folder. Every key of Antrea v1.15 to v2.7 is
known; one without effect here is marked ``Inert``: its type is checked, and it is named once at start.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import Collection
from dataclasses import dataclass
from ipaddress import ip_network
from pathlib import Path
from typing import Any

from msgspec import field

from agent.egress.config import Egress, Memberlist
from agent.encryption.guard import PORTS
from agent.externalnode.config import ExternalNode
from agent.flowexport.config import OLD_KEYS, FlowExporter
from agent.ipsec.config import IPsec
from agent.model import IPNetwork, TrafficMode
from agent.nodeportlocal.config import NodePortLocal
from agent.packets.config import AuditLogging
from agent.proxy.config import AntreaProxy
from agent.section import FeatureSection, is_cidr
from agent.wireguard.config import WireGuard
from runtime import config, log, tls
from runtime.config import Inert, Section, check
from runtime.features import GATES, FeatureGates
from runtime.settings import DaemonConfig, check_address, notes

DEFAULT_PATH = "/etc/antrea/antrea-agent.conf"
LOG_DIRECTORY = "/var/log/antrea"

TUNNEL_TYPES = ("geneve", "vxlan", "gre", "stt")
NODE_TYPES = ("k8sNode", "externalNode")
DATAPATHS = ("system", "netdev")


class ClientConnection(Section):
    kubeconfig: str = ""
    accept_content_types: Inert[str] = ""
    content_type: Inert[str] = ""
    qps: Inert[float] = 0
    burst: Inert[int] = 0


class Multicast(Section):
    enable: bool = False
    multicast_interfaces: list[str] = []
    igmp_query_versions: list[int] = []
    igmp_query_interval: str = ""


class Multicluster(Section):
    enable: bool = False  # of Antrea 1.x
    enable_gateway: bool = False
    namespace: str = ""
    enable_stretched_network_policy: bool = False
    enable_pod_to_pod_connectivity: bool = False
    traffic_encryption_mode: str = ""
    wire_guard: WireGuard = field(default_factory=WireGuard)


class SecondaryNetwork(Section):
    ovs_bridges: list[dict[str, Any]] = field(name="ovsBridges", default_factory=list)


class HostNetworkAcceleration(Section):
    enable: bool | None = None


class AgentConfig(DaemonConfig):
    """The file's contents. The last block is antrea-py's own."""

    client_connection: ClientConnection = field(default_factory=ClientConnection)
    antrea_client_connection: ClientConnection = field(default_factory=ClientConnection)
    cni_socket: str = ""
    ovs_bridge: str = "br-int"
    ovs_datapath_type: str = "system"
    ovs_run_dir: str = "/var/run/openvswitch"
    host_gateway: str = "antrea-gw0"
    traffic_encap_mode: str = "encap"
    no_snat: bool = field(name="noSNAT", default=False)
    tunnel_type: str = "geneve"
    tunnel_port: int = 0
    tunnel_csum: bool = False
    default_mtu: int = field(name="defaultMTU", default=0)
    host_proc_path_prefix: str = "/host"
    disable_tx_checksum_offload: bool = field(name="disableTXChecksumOffload", default=False)
    api_port: int = 10350
    tls_cipher_suites: str = ""
    tls_min_version: str = ""
    transport_interface: str = ""
    egress: Egress = field(default_factory=Egress)
    service_cidr: str = field(name="serviceCIDR", default="")
    service_cidr_v6: str = field(name="serviceCIDRv6", default="")

    pod_cidrs: str = field(name="podCIDRs", default="")
    snat_fully_random_ports: bool = False
    traffic_encryption_mode: str = "none"
    enable_ipsec_tunnel: bool = field(name="enableIPSecTunnel", default=False)  # of Antrea 1.x
    wire_guard: WireGuard = field(default_factory=WireGuard)
    enable_bridging_mode: Inert[bool] = False
    cluster_port: int = 10351
    memberlist: Memberlist = field(default_factory=Memberlist)
    flow_exporter: FlowExporter = field(default_factory=FlowExporter)
    flow_collector_addr: str = ""  # these four: of Antrea 1.x
    flow_poll_interval: str = ""
    active_flow_export_timeout: str = ""
    idle_flow_export_timeout: str = ""
    l7_flow_exporter: bool = field(name="L7FlowExporter", default=False)  # the gate, as guides show it
    node_port_local: NodePortLocal = field(default_factory=NodePortLocal)
    npl_port_range: Inert[str] = ""
    dns_server_override: str = ""
    fqdn_cache_min_ttl: int = field(name="fqdnCacheMinTTL", default=0)
    transport_interface_cidrs: list[str] = field(name="transportInterfaceCIDRs", default_factory=list)
    multicast: Inert[Multicast] = field(default_factory=Multicast)
    multicast_interfaces: Inert[list[str]] = []
    antrea_proxy: AntreaProxy = field(default_factory=AntreaProxy)
    ipsec: IPsec = field(default_factory=IPsec)
    multicluster: Inert[Multicluster] = field(default_factory=Multicluster)
    node_type: str = "k8sNode"
    external_node: ExternalNode = field(default_factory=ExternalNode)
    audit_logging: AuditLogging = field(default_factory=AuditLogging)
    secondary_network: Inert[SecondaryNetwork] = field(default_factory=SecondaryNetwork)
    packet_in_rate: int = 5000
    host_network_acceleration: Inert[HostNetworkAcceleration] = field(default_factory=HostNetworkAcceleration)
    host_network_mode: Inert[str] = ""

    # antrea-py's own
    node_name: str = (
        ""  # the Node that this agent is; default: NODE_NAME in the environment, then the host's name
    )
    run_dir: str = (
        "/var/run/antrea"  # policies, ids, IPAM results, tokens and, unless cniSocket says else, the socket
    )
    cni_data_dir: str = "/var/lib/cni/networks"  # the address store of host-local, one folder per network
    api_address: str = ""  # where the local API listens; empty: every IPv4 and IPv6 address
    controller_address: str = (
        ""  # host:port of antrea-controller; default: the endpoints of the Service antrea
    )
    antrea_namespace: str = ""  # where antrea-controller lives; default: POD_NAMESPACE, then kube-system
    tunnel_name: str = "antrea-tun0"
    policy_wait_timeout: float = 5.0  # seconds that CNI ADD waits for a pod's policies

    @property
    def encryption(self) -> str:
        return "ipsec" if self.enable_ipsec_tunnel else self.traffic_encryption_mode.lower()


@dataclass(frozen=True, slots=True)
class Settings:
    """A configuration that has been checked, and what follows from it and from the environment."""

    config: AgentConfig
    gates: FeatureGates
    notes: tuple[str, ...]  # sentences to be logged once
    source: str
    node_name: str
    pod_name: str
    namespace: str  # of antrea-controller
    minimum_tls: ssl.TLSVersion | None = None
    cipher_suites: tuple[str, ...] = ()

    def apply_tls(self, context: ssl.SSLContext) -> None:
        """What the local API demands of its clients."""
        tls.apply(context, self.minimum_tls, self.cipher_suites)

    @property
    def external(self) -> bool:
        """Whether this is a machine outside of the cluster: an ExternalNode, without pods."""
        return self.config.node_type == "externalNode"

    @property
    def traffic_mode(self) -> TrafficMode:
        return TrafficMode.parse(self.config.traffic_encap_mode)

    @property
    def encryption(self) -> str:
        """Of what goes from node to node: none, ipsec, wireguard."""
        return self.config.encryption

    @property
    def transport_subnets(self) -> tuple[IPNetwork, ...]:
        """In one of these is the address by which other nodes reach this one, unless a device is named."""
        return tuple(ip_network(text, strict=False) for text in self.config.transport_interface_cidrs)

    @property
    def service_cidrs(self) -> list[IPNetwork]:
        """Those of ClusterIPs, as far as they are configured."""
        texts = (self.config.service_cidr, self.config.service_cidr_v6)
        return [ip_network(text, strict=False) for text in texts if text]

    @property
    def pod_cidrs(self) -> list[IPNetwork]:
        """Of the cluster, for Traceflow and encryption: Nodes name only their own, or none."""
        return [
            ip_network(text.strip(), strict=False)
            for text in self.config.pod_cidrs.split(",")
            if text.strip()
        ]

    @property
    def run_dir(self) -> Path:
        return Path(self.config.run_dir)

    @property
    def audit_log(self) -> Path:
        """Where packets are logged that policies want to be logged."""
        return log.directory(LOG_DIRECTORY) / "networkpolicy" / "np.log"

    @property
    def cni_socket(self) -> Path:
        return Path(self.config.cni_socket) if self.config.cni_socket else self.run_dir / "cni.sock"

    @property
    def token_file(self) -> Path:
        """The credentials of antctl in agent mode (Antrea: apiserver/loopback-client-token)."""
        return self.run_dir / "apiserver" / "loopback-client-token"


def load(path: str, heeded: Collection[str] = GATES) -> Settings:
    """Read and check the file; an empty path means the defaults. Raises ConfigurationError.

    ``heeded``: the feature gates that have an effect; a remark names others that the file sets."""
    if not path:
        return _checked(config.Loaded(AgentConfig(), []), "the defaults", heeded)
    return _checked(config.load(path, AgentConfig), path, heeded)


def _checked(loaded: config.Loaded[AgentConfig], source: str, heeded: Collection[str]) -> Settings:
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
    minimum = value.fqdn_cache_min_ttl
    check(minimum >= 0, "fqdnCacheMinTTL", source, minimum, "write 0 or more")
    if value.api_address:
        check_address(value.api_address, "apiAddress", source)
    value.flow_exporter.inherit({key: getattr(value, key) for key in OLD_KEYS})
    if value.l7_flow_exporter:
        value.feature_gates = {"L7FlowExporter": True, **value.feature_gates}
    gates = FeatureGates("A", value.feature_gates, source)
    if value.node_type == "externalNode":
        value.external_node.check(source, gates)
    _check_encryption(value, source, gates)
    for name in value.__struct_fields__:
        if isinstance(section := getattr(value, name), FeatureSection):
            section.check(source, gates, TrafficMode.parse(value.traffic_encap_mode))
    remarks = notes(loaded, gates, heeded, source, "antrea-agent")
    remarks += tuple(value.flow_exporter.settle(source, gates))
    return Settings(
        config=value,
        gates=gates,
        notes=remarks,
        source=source,
        node_name=value.node_name or os.environ.get("NODE_NAME", "") or os.uname().nodename.lower(),
        pod_name=os.environ.get("POD_NAME", ""),
        namespace=value.antrea_namespace or os.environ.get("POD_NAMESPACE", "") or "kube-system",
        minimum_tls=tls.minimum_version(value.tls_min_version, source),
        cipher_suites=tuple(tls.cipher_suites(value.tls_cipher_suites, source)),
    )


def _check_encryption(value: AgentConfig, source: str, gates: FeatureGates) -> None:
    key, mode = "trafficEncryptionMode", value.traffic_encryption_mode
    check(mode.lower() in ("none", "ipsec", "wireguard"), key, source, mode, "write ipsec, wireGuard or none")
    if value.encryption == "none":
        required = os.environ.get("ANTREA_REQUIRE_ENCRYPTION")  # a user's file replaces the overlay's
        remedy = f"ANTREA_REQUIRE_ENCRYPTION is set; write {required}, or use an overlay without encryption"
        check(not required, key, source, mode, remedy)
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
        usual = port in (0, PORTS.get(kind, port))
        check(usual, "tunnelPort", source, port, "Open vSwitch's IPsec knows only the usual port; write 0")
        value.ipsec.check(source, gates)
