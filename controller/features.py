"""The features of the controller, in the order in which they are made: a later one finds the earlier ones."""

from __future__ import annotations

from typing import Final

from controller.antreaipam.feature import AntreaIPAM
from controller.antreapolicy.feature import AntreaPolicy
from controller.clusterpolicies.feature import AdminNetworkPolicy, ClusterNetworkPolicy
from controller.egress.feature import Egress
from controller.externalips.feature import ExternalIPs
from controller.externalnodes.feature import ExternalNodes
from controller.feature import Feature
from controller.infos.feature import Infos
from controller.ipsec.feature import IPsecCertAuth
from controller.networkpolicy.feature import NetworkPolicy
from controller.nodeconfig.feature import AntreaNodeConfig
from controller.packetcapture.feature import PacketCapture
from controller.reachability.feature import Reachability
from controller.statistics.feature import NetworkPolicyStats
from controller.storedonly.feature import StoredOnly
from controller.supportbundles.feature import SupportBundleCollection
from controller.traceflow.feature import Traceflow

FEATURES: Final[tuple[type[Feature], ...]] = (
    NetworkPolicy,
    Reachability,
    Infos,
    AntreaPolicy,
    ClusterNetworkPolicy,
    AdminNetworkPolicy,
    NetworkPolicyStats,
    SupportBundleCollection,
    ExternalNodes,
    ExternalIPs,
    Egress,
    Traceflow,
    IPsecCertAuth,
    AntreaIPAM,
    AntreaNodeConfig,
    PacketCapture,
    StoredOnly,
)
