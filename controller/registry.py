"""The controller's features in creation order. A feature can look up those before it."""

from __future__ import annotations

from typing import Final

from controller.core.feature import Feature
from controller.features.antreaipam.feature import AntreaIPAM
from controller.features.antreapolicy.clusterpolicies.feature import AdminNetworkPolicy, ClusterNetworkPolicy
from controller.features.antreapolicy.feature import AntreaPolicy
from controller.features.egress.externalips.feature import ExternalIPs
from controller.features.egress.feature import Egress
from controller.features.externalnodes.feature import ExternalNodes
from controller.features.infos.feature import Infos
from controller.features.installation.feature import Installation
from controller.features.ipsec.feature import IPsecCertAuth
from controller.features.multicluster.feature import Multicluster
from controller.features.networkpolicy.feature import NetworkPolicy
from controller.features.nodeconfig.feature import AntreaNodeConfig
from controller.features.nodeidentity.feature import NodeIdentity
from controller.features.nodeipam.feature import NodeIPAM
from controller.features.overlaps.feature import Overlaps
from controller.features.packetcapture.feature import PacketCapture
from controller.features.reachability.feature import Reachability
from controller.features.startuptaint.feature import StartupTaint
from controller.features.statistics.feature import NetworkPolicyStats
from controller.features.storedonly.feature import StoredOnly
from controller.features.supportbundles.feature import SupportBundleCollection
from controller.features.traceflow.feature import Traceflow
from controller.features.whatif.feature import WhatIf

FEATURES: Final[tuple[type[Feature], ...]] = (
    NodeIdentity,
    NetworkPolicy,
    WhatIf,
    Infos,
    Installation,
    NodeIPAM,
    StartupTaint,
    AntreaPolicy,
    Reachability,  # after AntreaPolicy, whose watch of Tiers it shares
    ClusterNetworkPolicy,
    AdminNetworkPolicy,
    Multicluster,
    NetworkPolicyStats,
    SupportBundleCollection,
    ExternalNodes,
    Overlaps,
    ExternalIPs,
    Egress,
    Traceflow,
    IPsecCertAuth,
    AntreaIPAM,
    AntreaNodeConfig,
    PacketCapture,
    StoredOnly,
)
