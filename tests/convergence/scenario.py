"""Derive a sequence of changes from a seed, without a lab."""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from agent.features.secondarynetwork.networks import NETWORKS
from apis.antrea.ippools import POOLS
from lab import apply
from lab.pods import pod
from runtime.errors import ConfigurationError
from tests.chaos.cluster import MANIFESTS
from tests.chaos.stages import Stage
from tests.convergence import switches

PEER, NODE, EXTRA = "node-1", "node-2", "node-3"  # NODE is the one that is compared
PERMANENT = ("Tier/", "IPPool/", "NetworkAttachmentDefinition/")  # other objects cannot exist without them
POOL_POD = "Pod/db"

Step = tuple[Any, ...]  # the name of a method of ``Cluster``, and its arguments


@cache
def objects() -> dict[str, list[apply.Document]]:
    """Return the versions of each API object, in an order in which the objects can be created."""
    documents = apply.read([*sorted(MANIFESTS.glob("*.yaml")), Path(__file__).with_name("objects.yaml")])
    for name, other, node in (
        ("web", "api", NODE), ("client", "crawler", NODE), ("db", "billing", NODE), ("billing", "web", PEER)
    ):  # fmt: skip
        documents += [pod(name, labels, node=node) for labels in ({"name": name}, {"name": other})]
        documents.append(pod(name, {"name": name, "role": "client"}, node=node))
    found: dict[str, list[apply.Document]] = {}
    for each in documents:
        found.setdefault(f"{each['kind']}/{each['metadata']['name']}", []).append(each)
    for each in found[POOL_POD]:
        each["metadata"]["annotations"] = {NETWORKS: "storage", POOLS: "servers"}
    return found


@dataclass(frozen=True)
class Scenario:
    seed: int
    modes: tuple[str, ...] = ("encap", "noEncap", "hybrid", "bridging")  # the lab starts in the first
    family: str = "ipv4"
    rounds: int = 3
    changes: int = 16  # of API objects, in each round

    def __str__(self) -> str:
        return f"seed-{self.seed}-{self.modes[0]}-{self.family}"

    def steps(self) -> Iterator[Step]:
        """Yield the steps. Restarts come early in a round, because they remove what earlier steps left."""
        rng = random.Random(self.seed)
        present = {key: rng.randrange(len(versions)) for key, versions in objects().items()}
        keys, mode = [key for key in objects() if not key.startswith(PERMANENT)], self.modes[0]
        yield "configure", *_choose_switches(rng, mode, 0.95)
        yield "create", dict(present)
        for number in range(self.rounds):
            unseen = Stage.ABSENT.after(self.seed + number)
            yield "start_clients", unseen.after(-1)
            yield "stage_without_agent", unseen
            mode = rng.choice([other for other in self.modes if other != mode] or self.modes)
            yield "configure", *_choose_switches(rng, mode, rng.choice((0.25, 0.6, 0.9)))
            if rng.random() < 0.6:
                yield rng.choice(("change_address", "reregister")), NODE
            yield from (("stage", Stage.RESTORED.after(steps)) for steps in range(len(Stage) + 1))
            for _ in range(self.changes):
                (key,) = rng.choices(keys, [1 if key in present else 4 for key in keys])
                others = [number for number in range(len(objects()[key])) if number != present.get(key)]
                if key in present and (not others or rng.random() < 0.4):
                    del present[key]
                    yield "delete", key
                else:
                    present[key] = rng.choice(others)
                    yield "apply", key, present[key]
                if rng.random() < 0.2:
                    yield _node_change(rng)
            yield ("compare",)


def _choose_switches(rng: random.Random, mode: str, share: float) -> list[str]:
    while True:
        chosen = [mode, *(name for name in switches.FEATURES if rng.random() < share)]
        with suppress(ConfigurationError):
            switches.settings(chosen)
            return chosen


def _node_change(rng: random.Random) -> Step:
    node = rng.choice((NODE, PEER))
    weights: dict[Step, int] = {
        ("label", node, rng.choice("aab")): 4,
        ("cordon", node, rng.random() < 0.6): 3,
        ("add_or_remove_node", EXTRA): 2,
        ("change_address", PEER): 1,
        ("reregister", PEER): 1,
    }
    return rng.choices(list(weights), list(weights.values()))[0]


SHORT = Scenario(1426, rounds=1, changes=8)  # changes an Egress with lists, in noEncap
SOAK = (
    *(Scenario(seed) for seed in (1, 2, 3)),
    *(Scenario(seed, ("encap", "noEncap", "hybrid"), "dual") for seed in (4, 5)),
    Scenario(6, ("hybrid", "encap", "noEncap")),  # the Nodes are in two subnets
    Scenario(7, ("networkPolicyOnly",)),
)
ENCRYPTED = tuple(Scenario(8, (mode, "encap"), rounds=2, changes=4) for mode in ("wireGuard", "ipsec"))
