"""Random clusters with Services of every type, Egresses and policies for Pods, Nodes and Services."""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Any

from lab.apply import Document

NAMESPACE = "paths"
NODES = {"node-1": "172.31.0.1", "node-2": "172.31.0.2"}
OUTSIDE = "172.31.0.254"
EGRESS_IP = "172.31.0.99"
EXTERNAL_RANGE = "192.0.2.0/24"
PORT, SERVICE_PORT = 8080, 80
PODS = {"web-1": "node-1", "web-2": "node-2", "db-1": "node-1", "client-2": "node-2"}
HOST_PODS = {"host-1": "node-1", "host-2": "node-2"}


def labels(pod: str) -> dict[str, str]:
    return {"name": pod, "app": pod.partition("-")[0]}


def manifest(api_version: str, kind: str, name: str, namespaced: bool = True, **body: Any) -> Document:
    metadata = {"name": name, **({"namespace": NAMESPACE} if namespaced else {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **body}


def antrea(kind: str, name: str, spec: Document) -> Document:
    return manifest("crd.antrea.io/v1beta1", kind, name, namespaced=False, spec=spec)


class PathGenerator:
    def __init__(self, seed: int, gateways: Sequence[str]) -> None:
        self._random = random.Random(seed)
        addresses = [*NODES.values(), *gateways, OUTSIDE, EGRESS_IP]
        self._cidrs = [f"{ip}/32" for ip in addresses] + [f"{ip[:-1]}0/24" for ip in gateways]
        self._cidrs += ["172.31.0.0/24", "10.96.0.0/12", "169.254.0.0/16", EXTERNAL_RANGE]

    def generate(self) -> list[Document]:
        """The caller assigns an address in EXTERNAL_RANGE to the LoadBalancer Service."""
        return [*self._services(), *self._egress(), *self._policies()]

    def _services(self) -> list[Document]:
        choice = self._random.choice
        specs: dict[str, Document] = {
            "cluster-ip": {},
            "node-port": {"type": "NodePort"},
            "external-ip": {"externalIPs": ["192.0.2.60"]},
            "load-balancer": {
                "type": "LoadBalancer",
                "loadBalancerSourceRanges": self._random.sample(self._cidrs, choice((0, 4))),
            },
        }
        backends = self._random.sample(["web", "web", "db", "host", "outside", "none"], len(specs))
        found = []
        for (name, spec), app in zip(specs.items(), backends, strict=True):
            if spec:
                spec["externalTrafficPolicy"] = choice(("Cluster", "Cluster", "Local"))
            spec["internalTrafficPolicy"] = choice(("Cluster", "Cluster", "Local"))
            spec["ports"] = [{"port": SERVICE_PORT, "targetPort": PORT}]
            if app == "outside":
                body: Document = {"addressType": "IPv4", "endpoints": [{"addresses": [OUTSIDE]}]}
                part = manifest("discovery.k8s.io/v1", "EndpointSlice", name, ports=[{"port": PORT}], **body)
                part["metadata"]["labels"] = {"kubernetes.io/service-name": name}
                found.append(part)
            else:
                spec["selector"] = {"app": app}
            found.append(manifest("v1", "Service", name, spec=spec))
        specs = {
            "headless": {"clusterIP": "None", "selector": {"app": "db"}},
            "alias": {"type": "ExternalName", "externalName": f"cluster-ip.{NAMESPACE}.svc.cluster.local"},
        }
        return found + [manifest("v1", "Service", name, spec=spec) for name, spec in specs.items()]

    def _egress(self) -> list[Document]:
        pool = {"ipRanges": [{"start": EGRESS_IP, "end": EGRESS_IP}], **self._nodes()}
        egress = {"appliedTo": self._pods(), "externalIPPool": NAMESPACE}
        return [antrea("ExternalIPPool", NAMESPACE, pool), antrea("Egress", NAMESPACE, egress)]

    def _policies(self) -> list[Document]:
        choice, sample = self._random.choice, self._random.sample
        service = {"namespace": NAMESPACE, "name": choice(("node-port", "load-balancer"))}
        to_service = {"action": choice(("Allow", "Drop")), "toServices": [service]}
        # Not all ports: a Node must still reach the Kubernetes API.
        ports = [{"port": PORT}, {"port": SERVICE_PORT}, {"port": 30000, "endPort": 32767}]
        specs: dict[str, Document] = {
            "nodes": {
                "appliedTo": [choice((self._nodes(), {"nodeSelector": {}}))],
                "ingress": self._rules("from"),
                "egress": [{**rule, "ports": sample(ports, 2)} for rule in self._rules("to")],
            },
            "pods": {
                "appliedTo": [self._pods()],
                "ingress": self._rules("from"),
                "egress": [to_service, *self._rules("to")],
            },
            "service": {
                "appliedTo": [{"service": service}],
                "ingress": [
                    {"action": each, "from": [self._block(), self._block()]} for each in ("Allow", "Drop")
                ],
            },
        }
        found = [
            antrea("ClusterNetworkPolicy", f"{NAMESPACE}-{name}", {"priority": priority, **specs[name]})
            for priority, name in enumerate(sample(list(specs), len(specs)), start=1)
        ]
        for direction, key in (("ingress", "from"), ("egress", "to")):
            rules = [{key: [self._pods(), self._block(), self._block()]}]
            spec = {**self._pods(), direction: rules, "policyTypes": [direction.capitalize()]}
            found.append(manifest("networking.k8s.io/v1", "NetworkPolicy", direction, spec=spec))
        return found

    def _rules(self, key: str) -> list[Document]:
        peers = (self._pods, self._nodes, self._block, self._block)
        actions = ("Allow", "Drop", "Drop", "Reject")
        return [
            {"name": f"{key}-{number}", "action": action, key: [self._random.choice(peers)()]}
            for number, action in enumerate(actions)
        ]

    def _pods(self) -> Document:
        key, value = self._random.choice(list(labels(self._random.choice(list(PODS))).items()))
        return {"podSelector": {"matchLabels": {key: value}}}

    def _nodes(self) -> Document:
        return {"nodeSelector": {"matchLabels": {"kubernetes.io/hostname": self._random.choice(list(NODES))}}}

    def _block(self) -> Document:
        return {"ipBlock": {"cidr": self._random.choice(self._cidrs)}}
