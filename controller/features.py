"""The controller's features in creation order. A feature can look up those before it."""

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
from controller.installation.feature import Installation
from controller.ipsec.feature import IPsecCertAuth
from controller.multicluster.feature import Multicluster
from controller.networkpolicy.feature import NetworkPolicy
from controller.nodeconfig.feature import AntreaNodeConfig
from controller.nodeidentity.feature import NodeIdentity
from controller.nodeipam.feature import NodeIPAM
from controller.packetcapture.feature import PacketCapture
from controller.reachability.feature import Reachability
from controller.statistics.feature import NetworkPolicyStats
from controller.storedonly.feature import StoredOnly
from controller.supportbundles.feature import SupportBundleCollection
from controller.traceflow.feature import Traceflow
from controller.whatif.feature import WhatIf

FEATURES: Final[tuple[type[Feature], ...]] = (
    NodeIdentity,
    NetworkPolicy,
    WhatIf,
    Infos,
    Installation,
    NodeIPAM,
    AntreaPolicy,
    Reachability,  # after AntreaPolicy, whose watch of Tiers it shares
    ClusterNetworkPolicy,
    AdminNetworkPolicy,
    Multicluster,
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
