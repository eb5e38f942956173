"""The list of agent features. Each is defined in the ``feature.py`` of its folder.

Order matters: a feature can find earlier ones in ``Agent``, and lifecycle hooks run in this order. For
example, Pods are restored before the policies that select them.
"""

from __future__ import annotations

from agent import config
from agent.config import Settings
from agent.core.feature import Feature
from agent.features.acceleration.feature import HostNetworkAcceleration
from agent.features.afxdp.feature import AFXDP
from agent.features.antreaipam.feature import AntreaIPAM, Bridging
from agent.features.bandwidth.feature import PodBandwidth
from agent.features.bgp.feature import BGP
from agent.features.conntracksettings.feature import ConntrackSettings
from agent.features.drops.feature import Drops
from agent.features.earlypods.feature import EarlyPods, ForeignPods
from agent.features.egress.feature import Egress
from agent.features.encryption.ipsec.feature import IPsec
from agent.features.encryption.wireguard.feature import WireGuard
from agent.features.externalnode.feature import ExternalNode
from agent.features.flowexport.feature import FlowExporter
from agent.features.hostnetwork.feature import HostNetwork
from agent.features.hosttables.feature import HostTables
from agent.features.labelidentity.feature import LabelIdentities
from agent.features.layer7.feature import Layer7
from agent.features.localapi.feature import LocalAPI
from agent.features.multicast.feature import Multicast
from agent.features.multicluster.feature import Multicluster
from agent.features.networkpolicy.feature import NetworkPolicies
from agent.features.nodelatency.feature import NodeLatencyMonitor
from agent.features.nodeportlocal.feature import NodePortLocal
from agent.features.nodeprobes.feature import NodeProbes
from agent.features.ovsacceleration.feature import OVSAcceleration
from agent.features.ovshealth.feature import OVSHealth
from agent.features.packetcapture.feature import PacketCapture
from agent.features.pathmtu.feature import PathMTU
from agent.features.peers.feature import Peers
from agent.features.pods.feature import Pods
from agent.features.ports.feature import Ports
from agent.features.proxy.feature import AntreaProxy
from agent.features.secondarynetwork.feature import SecondaryNetwork
from agent.features.statistics.feature import PolicyStatistics
from agent.features.supportbundles.feature import SupportBundleCollections
from agent.features.supportbundles.uploads import FileUploads
from agent.features.traceflow.feature import Traceflow
from agent.features.trafficcontrol.feature import TrafficControl
from agent.features.upstream.feature import UpstreamLeftovers

FEATURES: tuple[type[Feature], ...] = (
    LocalAPI,
    AFXDP,
    Ports,
    Drops,
    AntreaIPAM,
    Bridging,
    Pods,
    PodBandwidth,
    ExternalNode,
    NetworkPolicies,
    Layer7,
    TrafficControl,
    Peers,
    HostNetwork,
    HostNetworkAcceleration,
    WireGuard,
    IPsec,
    AntreaProxy,
    ConntrackSettings,
    HostTables,
    Egress,
    Multicast,
    Multicluster,
    LabelIdentities,
    BGP,
    Traceflow,
    NodePortLocal,
    SecondaryNetwork,
    NodeLatencyMonitor,
    PathMTU,
    NodeProbes,
    OVSHealth,
    OVSAcceleration,
    PolicyStatistics,
    FlowExporter,
    SupportBundleCollections,
    FileUploads,
    PacketCapture,
    EarlyPods,
    ForeignPods,
    UpstreamLeftovers,
)


def load(path: str) -> Settings:
    """Load the configuration file (see ``config.load``), warning about gates that no feature uses."""
    return config.load(path, [gate for feature in FEATURES for gate in feature.gates], strict=False)
