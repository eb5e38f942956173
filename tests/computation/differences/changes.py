"""Random clusters with policies of every kind, and random changes to them.

Most changes are small, so that many have no effect and the others are easy to overlook.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator
from typing import Any

from tests.computation.reachability.states import ADDRESSES
from tests.e2e.nativesets import NativeGenerator
from tests.e2e.nativeverdicts import TIERS
from tests.e2e.policysets import (
    NAMESPACES,
    Manifest,
    World,
    annotated,
    is_staged,
    namespace_manifest,
    pod_manifest,
)

ANTREA = "crd.antrea.io/v1beta1"
NAME_LABEL = "kubernetes.io/metadata.name"
# No object has the last value of a label, until a change sets it.
LABELS = {"pod": ["a", "b", "c", "d"], "tier": ["front", "back", "db"], "role": ["guest", "host"]}
NAMESPACE_LABELS = {"team": ["red", "blue", "green"], "ns": [*NAMESPACES, "w"], "env": ["test"]}
ACCOUNTS = ["default", "robot", "operator"]
SERVICES = {"web": {"pod": "a"}, "back": {"tier": "back"}, "db": {"tier": "db"}, "manual": None}  # in x
PATTERNS = ["a.com", "www.a.com", "WWW.a.com", "*.a.com", "*.eu.a.com", "api.eu.a.com", "*a.com", "api.*.com"]
REQUESTS = [{"http": {"method": "GET"}}, {"http": {"method": "PUT"}}, {"tls": {"sni": "a.com"}}]
BLOCKS = [
    {"cidr": "192.0.2.0/24"},
    {"cidr": "192.0.2.0/24", "except": ["192.0.2.0/31", "192.0.2.128/25", "192.0.2.192/28"]},
    {"cidr": "172.16.0.2/32"},
    {"cidr": "0.0.0.0/0", "except": ["10.0.0.0/8", "255.255.255.255/32"]},
    {"cidr": "::/0", "except": ["fd00::/8"]},
]


def manifest(api: str, kind: str, name: str, spec: Manifest, **labels: str) -> Manifest:
    namespace, _, short = name.rpartition("/")
    metadata = {"name": short, "uid": f"{kind}-{name}", "labels": labels}
    metadata |= {"namespace": namespace} if namespace else {}
    return {"apiVersion": api, "kind": kind, "metadata": metadata, "spec": spec}


def mappings(value: Any) -> Iterator[Manifest]:
    """Yield all the mappings in a document."""
    if isinstance(value, dict):
        yield value
    if isinstance(value, dict | list):
        for each in value.values() if isinstance(value, dict) else value:
            yield from mappings(each)


class ChangeGenerator(NativeGenerator):
    """With an even seed, Pods have addresses and Nodes, as in a cluster. Otherwise they have neither."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, World(ADDRESSES), dual=seed % 4 < 2)
        self.running = seed % 2 == 0
        self.families = 2 if self.dual else 1
        self.names = (f"policy-{number}" for number in range(100))

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def pick(self, *choices: Any) -> Any:
        return copy.deepcopy(self.random.choice(choices))

    # --- parts of rules ---

    def selector(self, labels: dict[str, list[str]]) -> Manifest:
        key = self.pick(*labels)
        expression = {"key": key, "operator": self.pick("In", "NotIn"), "values": labels[key][-2:]}
        return self.pick(
            {"matchLabels": {key: labels[key][-1]}},
            {"matchLabels": {each: self.pick(*labels[each]) for each in (key, self.pick(*labels))}},
            {"matchExpressions": [self.pick(expression, {"key": key, "operator": "Exists"})]},
        )

    def pod_selector(self) -> Manifest:
        return self.selector(LABELS) if self.chance(0.2) else super().pod_selector()

    def namespace_selector(self) -> Manifest:
        if self.chance(0.2):
            return self.selector(NAMESPACE_LABELS | {NAME_LABEL: ["x", "w"]})
        return super().namespace_selector()

    def ip_block(self, with_except: bool) -> Manifest:
        if self.chance(0.4):
            return {"ipBlock": self.pick(*BLOCKS[: None if self.dual else -1])}
        return super().ip_block(with_except)

    def port(self) -> Manifest:
        return {"protocol": "TCP", "port": "serve"} if self.chance(0.15) else super().port()

    def native_port(self) -> Manifest:
        port = self.port() if self.chance(0.9) else {"protocol": "UDP", "port": 1024, "endPort": 65535}
        if self.chance(0.2):
            port |= self.pick({"sourcePort": 1000}, {"sourcePort": 1000, "sourceEndPort": 2000})
        return port

    def account(self) -> Manifest:
        return {"serviceAccount": {"namespace": self.pick(*NAMESPACES, "w"), "name": self.pick(*ACCOUNTS)}}

    def native_peer(self, in_namespace: bool) -> Manifest:
        if self.chance(0.6):
            return super().native_peer(in_namespace)
        entities = {
            "externalEntitySelector": self.pod_selector(),
            "namespaceSelector": self.namespace_selector(),
        }
        return self.pick(
            {"group": self.pick("pods", "service", "blocks", "parent")},
            {"group": self.pick("pods", "parent")},
            {"nodeSelector": self.pod_selector()},
            entities if in_namespace else self.account(),
        )

    def applied_to(self, in_namespace: bool) -> list[Manifest]:
        if self.chance(0.7):
            return super().applied_to(in_namespace)
        other = {"group": "pods"} if in_namespace else self.account()
        return [self.pick(other, {"group": self.pick("pods", "service")})]

    # --- policies ---

    def native_spec(self, in_namespace: bool) -> Manifest:
        spec = super().native_spec(in_namespace)
        if self.chance(0.15):
            spec["tier"] = "custom"
        if in_namespace and "appliedTo" in spec and self.chance(0.25):
            spec["appliedTo"] = [{"externalEntitySelector": self.pod_selector()}]
        if not in_namespace and "appliedTo" in spec and self.chance(0.25):
            spec["appliedTo"] = [{"nodeSelector": self.pod_selector()}]
            if spec["tier"] != "baseline" and self.chance(0.3):  # Nodes skip this rule
                spec.setdefault("ingress", []).insert(0, {"action": "Pass"})
        for direction in ("ingress", "egress"):
            for rule in spec.get(direction, ()):
                self._vary(rule, direction)
        return spec

    def _vary(self, rule: Manifest, direction: str) -> None:
        if direction == "egress" and self.chance(0.15):
            rule.pop("to", None)
            rule.pop("ports", None)
            rule["toServices"] = [{"namespace": "x", "name": self.pick(*SERVICES)}]
            return
        if direction == "egress" and self.chance(0.3):
            rule["to"] = [{"fqdn": each} for each in self.random.sample(PATTERNS, self.pick(1, 2))]
        if self.chance(0.15):
            message = self.pick({}, {"icmpType": 0}, {"icmpType": 8, "icmpCode": self.pick(0, 1)})
            rule["protocols"] = [{"icmp": message}]
        elif rule["action"] == "Allow" and self.chance(0.3):
            rule["ports"] = [each for each in rule.get("ports", ()) if each["protocol"] == "TCP"]
            rule["l7Protocols"] = self.random.sample(REQUESTS, self.pick(1, 2))

    def cluster_rule(self, direction: str, new: bool, baseline: bool) -> Manifest:
        rule = super().cluster_rule(direction, new, baseline)
        if direction == "egress" and "serve" not in str(rule):  # named ports need Pods as peers
            if self.chance(0.25):
                rule["to"].append({"nodes": self.pod_selector()})
            if not baseline and rule["action"] in ("Accept", "Allow") and self.chance(0.3):
                rule["to"].append({"domainNames": [self.pick("a.com.", "*.a.com")]})
        return rule

    def any_policy(self) -> Manifest:
        def kubernetes(name: str) -> Any:
            return self.policy(self.pick(*NAMESPACES), name, self.spec())

        create = self.random.choice([kubernetes, self.native_policy, self.native_policy, self.cluster_policy])
        policy = create(next(self.names)).manifest
        policy["metadata"]["uid"] = policy["metadata"]["name"]
        return annotated(policy, "audit") if self.chance(0.1) else policy

    # --- other objects ---

    def _workloads(self) -> Iterator[Manifest]:
        for name in NAMESPACES:
            namespace = namespace_manifest(name)
            namespace["metadata"]["labels"][NAME_LABEL] = name
            yield namespace
        for key in self.random.sample(list(ADDRESSES), self.pick(2, 5, 9)):
            pod = pod_manifest(*key, self.pick("node-1", "node-2") if self.running else None, static=False)
            pod["spec"]["serviceAccountName"] = self.pick(*ACCOUNTS[:-1])
            if self.chance(0.2):
                pod["spec"]["containers"][0]["ports"] = []
            if self.running:
                pod["status"] = {"podIPs": [{"ip": ip} for ip in ADDRESSES[key][: self.families]]}
            yield pod
        for name, selector in SERVICES.items():
            spec = {"ports": [{"port": 80}]} | ({"selector": selector} if selector else {})
            yield manifest("v1", "Service", f"x/{name}", spec)

    def _machines(self) -> Iterator[Manifest]:
        for number, label in enumerate("ab", 1):
            ips = [f"172.16.0.{number}", f"fd00:16::{number}"][: self.families]
            addresses = [{"type": "InternalIP", "address": ip} for ip in ips]
            addresses.append({"type": "ExternalIP", "address": f"192.0.2.{number}"})
            node = manifest("v1", "Node", f"node-{number}", {"podCIDRs": [f"10.10.{number}.0/24"]}, pod=label)
            yield node | {"status": {"addresses": addresses}}
            ips = [f"192.0.2.{number}0", f"192.0.2.2{number}0", f"fd00:17::{number}"][: self.families + 1]
            spec = {
                "endpoints": [{"ip": ip} for ip in ips],
                "ports": [{"name": "serve", "protocol": "TCP", "port": 81}],
                "externalNode": self.pick("vm", "vm", ""),
            }
            name = f"{self.pick(*NAMESPACES)}/vm-{number}"
            yield manifest("crd.antrea.io/v1alpha2", "ExternalEntity", name, spec, pod=label)

    def _groups(self) -> Iterator[Manifest]:
        for home in ("", *NAMESPACES):
            namespaces = {} if home else {"namespaceSelector": self.namespace_selector()}
            specs = {
                "pods": {"podSelector": self.pod_selector(), **namespaces},
                "service": {"serviceReference": {"namespace": home or "x", "name": self.pick(*SERVICES)}},
                "blocks": {"ipBlocks": [self.ip_block(False)["ipBlock"]]},
                "parent": {"childGroups": self.random.sample(["pods", "service", "blocks"], 2)},
            }
            for name, spec in specs.items():
                yield manifest(ANTREA, "Group" if home else "ClusterGroup", f"{home}/{name}", spec)

    def cluster(self) -> list[Manifest]:
        tiers = TIERS | {"custom": 120}
        return [
            *self._workloads(),
            *self._machines(),
            *self._groups(),
            *(manifest(ANTREA, "Tier", name, {"priority": each}) for name, each in tiers.items()),
            *(self.any_policy() for _ in range(self.pick(1, 3, 5, 8))),
        ]

    # --- changes ---

    def states(self) -> tuple[list[Manifest], list[Manifest]]:
        """Return the objects before and after a change."""
        objects = self.cluster()
        result = copy.deepcopy(objects)
        while result == objects:
            self._change(result)
        return (result, objects) if self.chance(0.3) else (objects, result)

    def _change(self, objects: list[Manifest]) -> None:
        def one(*kinds: str) -> Manifest:
            return self.random.choice([each for each in objects if each["kind"].endswith(kinds)])

        policy = one("Policy")
        match self.random.randrange(30):
            case 0 | 1 | 2:
                objects += [self.any_policy() for _ in range(self.pick(1, 1, 4))]
            case 3:
                objects.remove(self.random.choice([policy, policy, one("Pod")]))
            case 4:
                policy.update(annotated(policy, "enforce" if is_staged(policy) else "audit"))
            case 5 | 6 | 7:
                labeled = one(self.pick("Pod", "Pod", "Node", "ExternalEntity", "Namespace"))
                labels = NAMESPACE_LABELS if labeled["kind"] == "Namespace" else LABELS
                key = self.pick(*labels)
                labeled["metadata"]["labels"][key] = self.pick(*labels[key])
            case 8 if policy["apiVersion"] == ANTREA:
                policy["spec"] |= {
                    "tier": self.pick("custom", "application"),
                    "priority": self.priorities.pop(),
                }
            case 9:
                self._edit(one("Group")["spec"])
            case 10 | 11:
                self._retarget_services(objects)
            case 12:
                self._rename_ports(one("Pod"))
            case 13 | 14 | 15 if "subject" not in policy["spec"]:
                for rule in policy["spec"].get("ingress", ()):
                    rule.setdefault("from", [{"ipBlock": {"cidr": "0.0.0.0/0"}}])  # excludes only IPv6
            case _:
                self._edit(policy["spec"])

    def _retarget_services(self, objects: list[Manifest]) -> None:
        for each in objects:
            if each["kind"] == "Service" and "selector" in each["spec"]:
                key = self.pick(*LABELS)
                each["spec"]["selector"] = {key: self.pick(*LABELS[key])}

    def _rename_ports(self, pod: Manifest) -> None:
        ports = [each for each in mappings(pod) if "containerPort" in each]
        names = [port.pop("name") for port in ports if "name" in port]
        for port, name in zip(self.random.sample(ports, len(names)), names, strict=True):
            port["name"] = name

    def _edit(self, spec: Manifest) -> None:
        parent, key = self.random.choice([(each, key) for each in mappings(spec) for key in each])
        value = parent[key]
        if key in ("podSelector", "nodeSelector", "externalEntitySelector", "nodes"):
            parent[key] = self.pod_selector()
        elif key == "namespaceSelector":
            parent[key] = self.namespace_selector()
        elif key == "ipBlock":
            parent.update(self.ip_block(True))
        elif key == "fqdn":
            parent[key] = self.pick(*PATTERNS)
        elif key == "action" and "l7Protocols" not in parent:
            parent[key] = "Deny" if "subject" in spec else self.pick("Allow", "Drop", "Reject")
        elif key in ("endPort", "sourceEndPort", "icmpCode", "l7Protocols", "except"):
            del parent[key]
        elif key in ("port", "number") and "endPort" not in parent:
            parent[key] = self.pick(80, 81, 1024)
        elif isinstance(value, list) and len(value) > 1:
            parent[key] = self.random.sample(value, len(value) - self.pick(0, 1, 1))
