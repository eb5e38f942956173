"""What this agent can do. A feature is a line here, and the file ``feature.py`` of its folder.

The order counts: each finds the earlier ones in ``Agent``, and every moment comes to them in this order.
So pods are known before the policies that name them.
"""

from __future__ import annotations

from agent import config
from agent.cni.feature import Pods
from agent.config import Settings
from agent.egress.feature import Egress
from agent.externalnode.feature import ExternalNode
from agent.feature import Feature
from agent.flowexport.feature import FlowExporter
from agent.ipsec.feature import IPsec
from agent.layer7.feature import Layer7
from agent.localapi.feature import LocalAPI
from agent.nodeportlocal.feature import NodePortLocal
from agent.nodes.feature import Peers
from agent.policies.feature import NetworkPolicies
from agent.proxy.feature import AntreaProxy
from agent.statistics.feature import PolicyStatistics
from agent.supportbundles.feature import SupportBundleCollections
from agent.traceflow.feature import Traceflow
from agent.wireguard.feature import WireGuard

FEATURES: tuple[type[Feature], ...] = (
    LocalAPI,
    Pods,
    ExternalNode,
    NetworkPolicies,
    Layer7,
    Peers,
    WireGuard,
    IPsec,
    AntreaProxy,
    Egress,
    Traceflow,
    NodePortLocal,
    PolicyStatistics,
    FlowExporter,
    SupportBundleCollections,
)


def load(path: str) -> Settings:
    """The configuration file, see ``config.load``; gates that no feature heeds are named in a remark."""
    return config.load(path, [gate for feature in FEATURES for gate in feature.gates])
