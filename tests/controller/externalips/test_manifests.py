"""Manifests as users of Antrea have them, old and new, with the webhooks and the controller's own account."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from client.resources import CONTROLLER_INFOS, SECRETS
from lab import apply
from tests.controller.admission.end_to_end import installed, start
from tests.controller.externalips.cluster import Cluster, refused
from tests.support.waiting import API_ERRORS, eventually

pytestmark = pytest.mark.daemons

# The Egresses name a pool that comes last.
OF_VERSION_1 = """
apiVersion: crd.antrea.io/v1alpha2
kind: ExternalIPPool
metadata: {name: prod-external-ip-pool}
spec:
  ipRanges: [{start: 10.10.0.2, end: 10.10.0.10}, {cidr: 10.10.1.0/28}]
  nodeSelector: {matchLabels: {network-role: egress-gateway}}
---
apiVersion: crd.antrea.io/v1alpha2
kind: ExternalIPPool
metadata: {name: one-address}
spec: {ipRanges: [{cidr: 10.105.18.100/32}], nodeSelector: {matchLabels: {network-role: snat-origin}}}
---
apiVersion: crd.antrea.io/v1alpha2
kind: Egress
metadata: {name: egress-prod-web}
spec:
  appliedTo:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: prod}}
    podSelector: {matchLabels: {app: web}}
  externalIPPool: external-ip-pool
---
apiVersion: crd.antrea.io/v1alpha2
kind: Egress
metadata: {name: egress-staging-web}
spec:
  appliedTo:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: staging}}
    podSelector: {matchLabels: {app: web}}
  externalIPPool: external-ip-pool
---
apiVersion: crd.antrea.io/v1alpha2
kind: Egress
metadata: {name: egress-of-one}
spec: {appliedTo: {podSelector: {matchLabels: {app: antreatest}}}, externalIPPool: one-address}
"""
OF_VERSION_2 = """
apiVersion: crd.antrea.io/v1beta1
kind: ExternalIPPool
metadata: {name: egress-vlan-external-ip-pool}
spec:
  ipRanges: [{start: 172.18.181.40, end: 172.18.181.50}]
  subnetInfo: {gateway: 172.18.181.1, prefixLength: 24, vlan: 181}
  nodeSelector: {matchLabels: {egress-role: egress-node}}
---
apiVersion: crd.antrea.io/v1beta1
kind: Egress
metadata: {name: egress-vlan}
spec:
  appliedTo: {podSelector: {matchLabels: {app: egress-1}}}
  externalIPPool: egress-vlan-external-ip-pool
status: {egressNode: k8s-node-vm-2-cl-02}
---
apiVersion: v1
kind: Service
metadata:
  name: yelb-ui
  namespace: default
  annotations: {service.antrea.io/external-ip-pool: external-ip-pool}
spec: {type: LoadBalancer, selector: {app: yelb-ui}, ports: [{port: 80}]}
"""


async def test_manifests_of_both_api_versions_get_addresses_without_a_failed_write(tmp_path: Path) -> None:
    async with installed(tmp_path) as plane:
        await start(plane)
        cluster = Cluster(plane)

        async def written(text: str) -> None:
            await apply.apply_all(plane.kube, list(yaml.safe_load_all(text)))

        await written(OF_VERSION_1)
        await cluster.usage("prod-external-ip-pool", 23, 0)
        missing = refused("ExternalIPPool external-ip-pool does not exist")
        await cluster.has("egress-prod-web", "", missing)
        await cluster.has("egress-staging-web", "", missing)
        await cluster.has("egress-of-one", "10.105.18.100")
        await cluster.usage("one-address", 1, 1)

        await written(OF_VERSION_2)
        await cluster.has("egress-vlan", "172.18.181.40")
        await cluster.usage("egress-vlan-external-ip-pool", 11, 1)
        await cluster.pool("external-ip-pool", "10.10.0.11-10.10.0.20")
        await cluster.has("egress-prod-web", "10.10.0.11")
        await cluster.has("egress-staging-web", "10.10.0.12")
        await cluster.serves("yelb-ui", "10.10.0.13")
        await cluster.usage("external-ip-pool", 10, 3)

        path = SECRETS.path("antrea-memberlist-keys", "kube-system")
        await eventually(lambda: plane.json(path), "agents have a key", ignoring=API_ERRORS)
        info = CONTROLLER_INFOS.path("antrea-controller")
        await eventually(lambda: plane.json(info), "the controller has reported itself", ignoring=API_ERRORS)
        metrics = (await plane.direct.get("/metrics", accept="*/*")).decode()
        errors = {
            sample.labels["name"]: sample.value
            for family in text_string_to_metric_families(metrics)
            for sample in family.samples
            if sample.name == "antrea_reconcile_errors_total"
        }
        assert errors["gossip-key"] == errors["ip-pool-status"] == 0
        # For address writes, the metric also counts harmless conflicts. Only the log distinguishes them.
        assert re.findall("Cannot write .*", plane.log("controller")) == []
