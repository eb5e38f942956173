"""JSON decoders for Antrea's custom resources, one for each kind."""

from __future__ import annotations

from typing import Final

from apis.antrea.egresses import Egress, ExternalIPPool
from apis.antrea.externals import ExternalEntity
from apis.antrea.groups import Group
from apis.antrea.policies import AntreaPolicy
from apis.antrea.tiers import Tier
from apis.antrea.traceflows import Traceflow
from apis.kubernetes.codec import Codec

CLUSTER_POLICIES: Final = Codec("ClusterNetworkPolicy", AntreaPolicy)
POLICIES: Final = Codec("Antrea NetworkPolicy", AntreaPolicy)
CLUSTER_GROUPS: Final = Codec("ClusterGroup", Group)
GROUPS: Final = Codec("Antrea Group", Group)
EXTERNAL_ENTITIES: Final = Codec("ExternalEntity", ExternalEntity)
TIERS: Final = Codec("Tier", Tier)
EGRESSES: Final = Codec("Egress", Egress)
EXTERNAL_IP_POOLS: Final = Codec("ExternalIPPool", ExternalIPPool)
TRACEFLOWS: Final = Codec("Traceflow", Traceflow)
