"""Random sets of policies with tiers among Kubernetes policies, with the changes that follow them.

Most are Antrea's own, the others of policy.networking.k8s.io. Some of each kind are staged at first and
enforced later, or the other way round.

Their priorities are all different, because the order of equal ones is open, and close to each other, so that
rules have to squeeze in between those that are there.
"""

from __future__ import annotations

import copy
from dataclasses import replace

from tests.computation.meanings import kind_of
from tests.e2e.clusterpolicysets import ClusterGenerator
from tests.e2e.nativeverdicts import TIERS
from tests.e2e.policysets import NAMESPACES, PORTS, Manifest, Operation, PolicySet, annotated

PRIORITIES = [1 + number / 10 for number in range(40)]


class NativeGenerator(ClusterGenerator):
    def __init__(self, *arguments: object, **options: object) -> None:
        super().__init__(*arguments, **options)
        self.priorities = self.random.sample(PRIORITIES, len(PRIORITIES))

    def native_port(self) -> Manifest:
        choice = self.random.randrange(6)
        if choice <= 2:
            return {"protocol": "TCP", "port": self.random.choice(PORTS)}
        if choice == 3:
            return {"protocol": "TCP", "port": 80, "endPort": self.random.choice([81, 82, 1024])}
        return {"protocol": self.random.choice(["TCP", "UDP", "SCTP"])}

    def native_peer(self, in_namespace: bool) -> Manifest:
        choice = self.random.randrange(7)
        if choice <= 1:
            return {"podSelector": self.pod_selector()}
        if choice <= 3:
            return {"podSelector": self.pod_selector(), "namespaceSelector": self.namespace_selector()}
        if choice == 4 and not in_namespace:
            return {"namespaces": {"match": "Self"}, "podSelector": self.pod_selector()}
        if choice == 5 and not in_namespace:
            return {"namespaces": {"sameLabels": ["team"]}}
        return self.ip_block(self.random.random() < 0.5)

    def applied_to(self, in_namespace: bool) -> list[Manifest]:
        if in_namespace:
            return [{"podSelector": self.pod_selector()}]
        return self.random.choice(
            [
                [{"podSelector": self.pod_selector()}],
                [{"namespaceSelector": self.namespace_selector()}],
                [
                    {"podSelector": self.pod_selector(), "namespaceSelector": self.namespace_selector()},
                    {"podSelector": self.pod_selector()},
                ],
            ]
        )

    def native_spec(self, in_namespace: bool) -> Manifest:
        tier = self.random.choice([*TIERS, "application", "application"])
        spec: Manifest = {"tier": tier, "priority": self.priorities.pop()}
        per_rule = self.random.random() < 0.3
        if not per_rule:
            spec["appliedTo"] = self.applied_to(in_namespace)
        actions = ["Allow", "Allow", "Drop", "Drop", "Reject"] + (["Pass"] if tier != "baseline" else [])
        for direction in self.random.choice([["ingress"], ["egress"], ["ingress", "egress"]]):
            spec[direction] = []
            for number in range(self.random.randint(1, 3)):
                rule: Manifest = {"name": f"{direction}-{number}", "action": self.random.choice(actions)}
                if self.random.random() < 0.8:
                    peers = [self.native_peer(in_namespace) for _ in range(self.random.randint(1, 2))]
                    rule["from" if direction == "ingress" else "to"] = peers
                if self.random.random() < 0.6:
                    rule["ports"] = [self.native_port() for _ in range(self.random.randint(1, 2))]
                if per_rule:
                    rule["appliedTo"] = self.applied_to(in_namespace)
                spec[direction].append(rule)
        return spec

    def native_policy(self, name: str) -> Operation:
        in_namespace = self.random.random() < 0.3
        namespace = self.random.choice(NAMESPACES) if in_namespace else ""
        manifest = {
            "apiVersion": "crd.antrea.io/v1beta1",
            "kind": "NetworkPolicy" if in_namespace else "ClusterNetworkPolicy",
            "metadata": {"name": name} | ({"namespace": namespace} if in_namespace else {}),
            "spec": self.native_spec(in_namespace),
        }
        return Operation("apply", namespace, name, manifest)

    def policy_with_tier(self, name: str) -> Operation:
        return self.cluster_policy(name) if self.random.random() < 0.5 else self.native_policy(name)

    def generate(self) -> PolicySet:
        created = [self.native_policy("native-0")]
        for number in range(1, self.random.randint(2, 5)):
            created.append(self.policy_with_tier(f"native-{number}"))
        for number in range(self.random.randint(0, 2)):
            created.append(self.policy(self.random.choice(NAMESPACES), f"policy-{number}", self.spec()))

        # The same rules at another place, another policy between the others, other pods.
        moved = copy.deepcopy(created[0])
        assert moved.manifest is not None
        moved.manifest["spec"]["priority"] = self.priorities.pop()
        if not any(rule["action"] == "Pass" for rule in _rules(moved.manifest)):
            moved.manifest["spec"]["tier"] = self.random.choice(list(TIERS))
        changes = [moved, self.policy_with_tier("between")]
        pod, namespace = self.random.choice("abc"), self.random.choice(NAMESPACES)
        changes.append(Operation("label", namespace, pod, labels={"tier": "front", "role": "guest"}))

        last = [
            Operation("delete", gone.namespace, gone.name, gone.manifest)
            for gone in self.random.sample(created, (len(created) + 1) // 2)
        ]
        last.append(self.policy_with_tier("late"))
        probes = [("TCP", 80), ("TCP", self.random.choice([81, 82]))]
        probes.append(self.random.choice([("UDP", 80), ("UDP", 81), ("SCTP", 80)]))
        for number in range(1, len(created)):
            if self.random.random() < 0.6:
                first, then = self.random.sample(("audit", "enforce"), 2)
                changes.append(_with(created[number], then))
                created[number] = _with(created[number], first)
        return PolicySet(self.seed, False, [created, changes, last], probes)


class EveryKindGenerator(NativeGenerator):
    """One policy of each kind, one for layer 7 and one for Nodes: half are staged, then the other half."""

    def of_antrea(self, name: str, **spec: object) -> Operation:
        manifest = {
            "apiVersion": "crd.antrea.io/v1beta1",
            "kind": "ClusterNetworkPolicy",
            "metadata": {"name": name},
            "spec": {"tier": "securityops", "priority": self.priorities.pop(), **spec},
        }
        return Operation("apply", "", name, manifest)

    def layer7(self) -> Operation:
        """Probes see whether a connection is made; test_layer7 has what it may carry."""
        http = {"action": "Allow", "ports": [{"protocol": "TCP", "port": 80}], "l7Protocols": [{"http": {}}]}
        rules = {self.random.choice(["ingress", "egress"]): [http]}
        return self.of_antrea("layer7", appliedTo=[{"podSelector": self.pod_selector()}], **rules)

    def for_nodes(self) -> Operation:
        allow = {
            "action": "Allow",
            "to": [{"podSelector": self.pod_selector()}],
            "ports": [self.native_port()],
        }
        drop = {"action": "Drop", "to": [{"namespaceSelector": self.namespace_selector()}]}
        return self.of_antrea("nodes", appliedTo=[{"nodeSelector": {}}], egress=[allow, drop])

    def generate(self) -> PolicySet:
        kinds = {"NetworkPolicy": self.policy(self.random.choice(NAMESPACES), "policy", self.spec())}
        while len(kinds) < 6:
            made = self.policy_with_tier(f"kind-{len(kinds)}")
            assert made.manifest is not None
            if (
                kinds.setdefault(kind_of(made.manifest), made) is not made
                and "subject" not in made.manifest["spec"]
            ):
                self.priorities.insert(0, made.manifest["spec"]["priority"])  # not used
        kinds |= {"layer 7": self.layer7(), "Nodes": self.for_nodes()}
        steps = [
            [
                _with(made, ("audit", "enforce")[(number + step) % 2])
                for number, made in enumerate(kinds.values())
            ]
            for step in range(2)
        ]
        return PolicySet(self.seed, False, steps, [("TCP", 80), ("UDP", 81)])


def _with(operation: Operation, enforcement: str) -> Operation:
    assert operation.manifest is not None
    return replace(operation, manifest=annotated(operation.manifest, enforcement))


def _rules(manifest: Manifest) -> list[Manifest]:
    return [rule for name in ("ingress", "egress") for rule in manifest["spec"].get(name) or []]
