"""Create the bridge, the gateway and, if the traffic mode or a feature needs it, the tunnel port.

All steps are idempotent. Existing ports keep their ofports and MAC addresses.
"""

from __future__ import annotations

import asyncio
import os
import re
from pathlib import Path

import msgspec

from agent.core.nodes.acceleration import AccelerationSwitch
from agent.core.nodes.egresstunnel import NoEgressTunnel, check_mtu, check_underlay
from agent.core.nodes.objects import NodeFacts
from agent.core.nodes.ovs_abilities import query_port_translation
from agent.core.nodes.podmtu import limit_pods, update_pod_mtu
from agent.datapath.ovs.bridge import OVSBridge, PortError
from agent.datapath.ovs.ports import UPLINK_OFPORT
from agent.host.gateway import configure_gateway, mac_until_reboot, settings_of, with_prefix, write_settings
from agent.host.netlink import Netlink
from agent.host.offload import Offloads
from agent.host.transport import MissingPrerequisite, Transport, find_transport
from agent.net.model import Acceleration, IPNetwork, NodeConfig, TrafficMode, TunnelUse
from agent.net.mtu import MINIMUM_MTU, pod_mtu
from agent.net.tunnels import Tunnels
from runtime import log
from runtime.errors import ConfigurationError

logger = log.get(__name__)

_GATEWAY_TRIES = 10
_GATEWAY_PAUSE = 0.2


class NodeSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The part of antrea-agent.conf that concerns the node's own network, by upstream's key names."""

    ovs_run_dir: Path = Path("/var/run/openvswitch")  # ovsRunDir
    bridge: str = "br-int"  # ovsBridge
    datapath_type: str = "system"  # ovsDatapathType: system or netdev
    acceleration: Acceleration = Acceleration.NONE  # ovsAcceleration
    host_gateway: str = "antrea-gw0"  # hostGateway
    tunnel: str = "antrea-tun0"
    tunnel_type: str = "geneve"  # tunnelType
    tunnel_port: int = 0  # tunnelPort
    tunnel_csum: bool = False  # tunnelCsum
    default_mtu: int = 0  # defaultMTU
    encryption: str = "none"  # trafficEncryptionMode, in lower case
    esp_in_udp: bool = False  # ipsec.udpEncapsulation
    traffic_mode: TrafficMode = TrafficMode.ENCAP  # trafficEncapMode
    no_snat: bool = False  # noSNAT
    random_ports: bool = False  # snatFullyRandomPorts
    transport_interface: str = ""  # transportInterface
    transport_subnets: tuple[IPNetwork, ...] = ()  # transportInterfaceCIDRs
    antrea_policy: bool = True  # featureGates: AntreaPolicy
    proxy: bool = False  # antreaProxy.enable
    proxy_all: bool = False  # antreaProxy.proxyAll
    multicast: bool = False  # multicast.enable
    dsr: bool = False  # featureGates: LoadBalancerModeDSR
    egress: bool = False  # featureGates: Egress
    traffic_shaping: bool = False  # featureGates: EgressTrafficShaping
    flow_export: bool = False  # featureGates: FlowExporter
    bgp: bool = False  # featureGates: BGPPolicy
    traffic_control: bool = False  # featureGates: TrafficControl
    bridging: bool = False  # enableBridgingMode
    multicluster: bool = False  # multicluster.enableGateway
    multicluster_wireguard: bool = False  # multicluster.trafficEncryptionMode
    tunnel_packets_from_pods: bool = False  # allowTunnelPacketsFromPods


async def prepare_node(
    settings: NodeSettings, node: NodeFacts, bridge: OVSBridge, netlink: Netlink, egress_problem: str = ""
) -> NodeConfig:
    """Create the bridge, gateway and tunnel port, and return the resulting NodeConfig.

    With an ``egress_problem``, the Node runs without Egress.
    Raises MissingPrerequisite (no Node IP for a family, no transport device, too small an MTU),
    ConfigurationError (the Pod CIDR is too small, or the tunnel needs IPv4), DatabaseError and OSError.
    """
    chained = settings.traffic_mode.chained
    pod_cidrs = () if chained else node.pod_cidrs
    check_pod_cidrs(node, pod_cidrs)
    transport = await netlink.run(
        lambda ipr: find_transport(
            ipr,
            settings.transport_interface,
            node.node_ips,
            settings.host_gateway,
            settings.transport_subnets,
        )
    )
    mtu = usable_pod_mtu(settings, node, transport)
    await bridge.ensure()
    ipv6 = any(each.version == 6 for each in (transport.ips if chained else pod_cidrs))
    acceleration = await AccelerationSwitch(settings.acceleration, bridge, netlink, ipv6=ipv6).apply()
    egress = settings.egress and settings.traffic_mode.supports_egress(bridging=settings.bridging)
    use = settings.traffic_mode.tunnel_use(egress=egress, multicluster=settings.multicluster)
    tunnel_ofport = egress_mtu = 0
    if use is TunnelUse.PODS:
        if problem := _family_problem(settings, transport, bridge):
            raise ConfigurationError(problem)
        tunnel_ofport = await _ensure_tunnel(settings, bridge)
    elif use is TunnelUse.EGRESS and not egress_problem:
        try:
            tunnel_ofport, egress_mtu = await _egress_tunnel(settings, node, transport, bridge, netlink)
        except NoEgressTunnel as error:
            egress_problem = str(error)
    if egress_problem:
        egress = False
        logger.warning("Egress has no effect on this Node. %s Then restart the agent.", egress_problem)
    removed = not tunnel_ofport and await bridge.remove_tunnel()
    if removed and not chained:  # the gateway's MTU does not show this change
        await limit_pods(bridge, netlink, mtu)
    elif not chained:  # before the gateway, whose MTU shows whether this is done
        await update_pod_mtu(bridge, netlink, settings.host_gateway, mtu)
    gateway = await bridge.ensure_gateway(
        settings.host_gateway, mtu=mtu, default_mac=await netlink.call(mac_until_reboot)
    )
    gateway_ips = transport.ips if chained else tuple(cidr[1] for cidr in pod_cidrs)
    addresses = with_prefix(gateway_ips, pod_cidrs)
    offloads = Offloads.of_gateway(acceleration.mode)
    for attempt in range(_GATEWAY_TRIES):  # vswitchd creates the device a moment after it numbers the port
        try:
            await netlink.run(lambda ipr: configure_gateway(ipr, gateway.name, addresses, mtu, offloads))
            break
        except (LookupError, OSError):
            if attempt == _GATEWAY_TRIES - 1:
                raise
            await asyncio.sleep(_GATEWAY_PAUSE)
    settings_wanted = settings_of(gateway.name, {ip.version for ip in gateway_ips})
    for problem in (await asyncio.to_thread(write_settings, settings_wanted)).values():
        logger.warning("%s", problem)
    meters = bridge.userspace or has_meters(os.uname().release)
    translation = (
        bridge.userspace and settings.proxy and await query_port_translation(bridge.database.run_dir)
    )
    return NodeConfig(
        name=node.name,
        transport_ips=transport.ips,
        pod_cidrs=pod_cidrs,
        gateway_name=gateway.name,
        gateway_mac=gateway.mac,
        gateway_ips=gateway_ips,
        gateway_ofport=gateway.ofport,
        tunnel_ofport=tunnel_ofport,
        tunnel_type=settings.tunnel_type if tunnel_ofport else "",
        tunnel_port=settings.tunnel_port,
        tunnel_packets_from_pods=settings.tunnel_packets_from_pods,
        userspace_datapath=bridge.userspace,
        userspace_port_translation=translation,
        acceleration=acceleration.mode,
        acceleration_problem=acceleration.problem,
        meters=meters,
        mtu=mtu,
        traffic_mode=settings.traffic_mode,
        transport_subnets=transport.subnets,
        no_snat=settings.no_snat or chained,
        ipsec=settings.encryption == "ipsec",
        random_ports=settings.random_ports,
        antrea_policy=settings.antrea_policy,
        uplink_ofport=UPLINK_OFPORT if settings.bridging else None,
        proxy=settings.proxy,
        multicast=settings.multicast,
        proxy_all=settings.proxy and settings.proxy_all,
        dsr=settings.proxy and settings.dsr and settings.traffic_mode is TrafficMode.ENCAP,
        egress=egress,
        traffic_shaping=egress and settings.traffic_shaping and meters,
        bgp=settings.bgp,
        multicluster=settings.multicluster,
        traffic_control=settings.traffic_control,
        flow_export=settings.flow_export,
        node_ips=node.node_ips,
        transport_mtu=transport.mtu,
        egress_mtu=egress_mtu,
        egress_problem=egress_problem,
        egress_unsupported=settings.egress and not (egress or egress_problem),
    )


def _family_problem(settings: NodeSettings, transport: Transport, bridge: OVSBridge) -> str:
    """Return why the tunnel cannot use the Node's addresses, or an empty string."""
    if settings.tunnel_type != "gre" or bridge.userspace or any(ip.version == 4 for ip in transport.ips):
        return ""
    return (
        "The kernel's GRE tunnel needs IPv4, and the Node has only IPv6: set tunnelType to geneve or vxlan."
    )


async def _ensure_tunnel(settings: NodeSettings, bridge: OVSBridge) -> int:
    tunnel = await bridge.ensure_tunnel(
        settings.tunnel,
        tunnel_type=settings.tunnel_type,
        port=settings.tunnel_port,
        csum=settings.tunnel_csum,
    )
    return tunnel.ofport


async def _egress_tunnel(
    settings: NodeSettings, node: NodeFacts, transport: Transport, bridge: OVSBridge, netlink: Netlink
) -> tuple[int, int]:
    """Create a tunnel that only Egress uses, and return its ofport and MTU. Raises NoEgressTunnel."""
    if problem := _family_problem(settings, transport, bridge):
        raise NoEgressTunnel(problem)
    mtu = pod_mtu(
        min(settings.default_mtu or transport.mtu, transport.mtu),
        tunnel_type=settings.tunnel_type,
        ipv6=any(ip.version == 6 for ip in node.node_ips),
    )
    check_mtu(mtu, max((cidr.version for cidr in node.pod_cidrs), default=4))
    if bridge.userspace:
        tunnels = Tunnels(settings.tunnel_type, settings.tunnel_port)
        await netlink.run(lambda ipr: check_underlay(ipr, transport, tunnels))
    try:
        return await _ensure_tunnel(settings, bridge), mtu
    except PortError as error:
        raise NoEgressTunnel(f"{error} Change tunnelType or tunnelPort.") from error


def usable_pod_mtu(settings: NodeSettings, node: NodeFacts, transport: Transport) -> int:
    """Return the Pod MTU. Raises MissingPrerequisite if it is too small for one of the Pods' IP families."""
    ipv6 = any(ip.version == 6 for ip in node.node_ips)
    mtu = pod_mtu(
        transport.mtu,
        default_mtu=settings.default_mtu,
        traffic_mode=settings.traffic_mode,
        tunnel_type=settings.tunnel_type,
        encryption="wireguard" if settings.multicluster_wireguard else settings.encryption,
        esp_in_udp=settings.esp_in_udp,
        ipv6=ipv6,
        multicluster=settings.multicluster,
    )
    addresses = transport.ips if settings.traffic_mode.chained else node.pod_cidrs
    version = max((each.version for each in addresses), default=4)
    if (missing := MINIMUM_MTU[version] - mtu) > 0:
        setting = "defaultMTU" if settings.default_mtu else "the transport interface's MTU"
        raise MissingPrerequisite(
            f"A Pod MTU of {mtu} is too small for IPv{version}: "
            f"raise {setting} to at least {(settings.default_mtu or transport.mtu) + missing}."
        )
    return mtu


def check_pod_cidrs(node: NodeFacts, pod_cidrs: tuple[IPNetwork, ...]) -> None:
    """Raise MissingPrerequisite or ConfigurationError if the Node cannot use one of the CIDRs."""
    families = {ip.version for ip in node.node_ips}
    for cidr in pod_cidrs:
        if cidr.version not in families:
            raise MissingPrerequisite(
                f"Node {node.name} has the podCIDR {cidr} but no IPv{cidr.version} address of its own: "
                "give the Node an InternalIP of that family, or no podCIDR of it."
            )
        if cidr.num_addresses < 4:
            raise ConfigurationError(
                f"The podCIDR {cidr} of Node {node.name} has no room for a gateway and pods."
            )


def has_meters(release: str) -> bool:
    """Return whether the kernel datapath supports meters: Linux 4.18 or later, as upstream assumes."""
    return tuple(int(number) for number in re.findall(r"\d+", release)[:2]) >= (4, 18)
