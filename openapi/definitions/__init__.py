"""The source of the crd.antrea.io CustomResourceDefinitions.

    schema, shapes   schema builders; schemas shared by several kinds
    resource         a CRD's names, versions and columns
    policies, ...    the definitions, one module per feature
    roles            ClusterRoles that aggregate into the built-in roles

``python -m openapi.generate`` writes the manifests to openapi/crds/, for ``kubectl apply -k`` and the lab.
All names, bounds, defaults and messages must stay compatible with Antrea v2.7 clients. ``kubectl explain``
and docs/reference/resources show the descriptions, so these also state the webhooks' rules.
"""

from __future__ import annotations

from openapi.definitions.egress import EGRESS, EXTERNAL_IP_POOL
from openapi.definitions.external import EXTERNAL_ENTITY, EXTERNAL_NODE
from openapi.definitions.flowexport import FLOW_EXPORTER_DESTINATION
from openapi.definitions.groups import CLUSTER_GROUP, GROUP, TIER
from openapi.definitions.info import ANTREA_AGENT_INFO, ANTREA_CONTROLLER_INFO
from openapi.definitions.ippools import IP_POOL
from openapi.definitions.nodes import (
    ANTREA_NODE_CONFIG,
    BGP_POLICY,
    NODE_LATENCY_MONITOR,
)
from openapi.definitions.packetcapture import PACKET_CAPTURE
from openapi.definitions.policies import CLUSTER_NETWORK_POLICY, NETWORK_POLICY
from openapi.definitions.supportbundle import SUPPORT_BUNDLE_COLLECTION
from openapi.definitions.traceflow import TRACEFLOW
from openapi.definitions.trafficcontrol import TRAFFIC_CONTROL

DEFINITIONS = (
    CLUSTER_NETWORK_POLICY,
    NETWORK_POLICY,
    TIER,
    CLUSTER_GROUP,
    GROUP,
    EGRESS,
    EXTERNAL_IP_POOL,
    IP_POOL,
    EXTERNAL_ENTITY,
    EXTERNAL_NODE,
    TRACEFLOW,
    TRAFFIC_CONTROL,
    SUPPORT_BUNDLE_COLLECTION,
    PACKET_CAPTURE,
    BGP_POLICY,
    NODE_LATENCY_MONITOR,
    FLOW_EXPORTER_DESTINATION,
    ANTREA_NODE_CONFIG,
    ANTREA_AGENT_INFO,
    ANTREA_CONTROLLER_INFO,
)
