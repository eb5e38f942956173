"""Start and control a ClusterSet. Each cluster is a lab of its own: NAME, NAME-c2, NAME-c3 and so on."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from lab import membership
from lab.addressing import MAX_CLUSTERS
from lab.directory import new_token, write_atomically
from lab.errors import LabError
from lab.failed_start import removed_on_failure
from lab.handle import Lab, Say
from lab.nodes import interconnect
from lab.supervisor import multicluster
from runtime import userfiles, yamlwriting

MAX_NAME_LENGTH = 17  # leaves room for the suffix -cN


class ClusterSet:
    """A handle to all clusters of the named lab. Methods take a cluster as 2, "2" or "cluster-2"."""

    def __init__(self, name: str, base: Path | None = None) -> None:
        self.name = name
        self._base = base

    def up(
        self,
        clusters: int = 2,
        nodes: int = 2,
        family: str = "ipv4",
        say: Say = lambda text: None,
        feature_gates: Mapping[str, bool] = {},
        **options: Any,
    ) -> None:
        """Start and join the clusters; the first is also the leader. Raises LabError.

        ``options`` are those of ``Lab.up``, and apply to each cluster. If one fails, all are removed.
        """
        if not 2 <= clusters <= MAX_CLUSTERS:
            raise LabError(f"a ClusterSet in a lab has 2 to {MAX_CLUSTERS} clusters, not {clusters}")
        for unsupported, reason in (
            (nodes == 0, "needs nodes: use --nodes 1 or more"),
            (family == "ipv6", "needs IPv4: use --ip-family ipv4 or dual"),
            (options.get("external_nodes"), "has no external nodes: omit --external-nodes"),
            (feature_gates.get("Multicluster") is False, "needs the feature gate Multicluster"),
            (len(self.name) > MAX_NAME_LENGTH, f"needs a --name of at most {MAX_NAME_LENGTH} characters"),
        ):
            if unsupported:
                raise LabError(f"a lab with several clusters {reason}")
        names = [self.name, *(f"{self.name}-c{number}" for number in range(2, clusters + 1))]
        labs = [Lab(name, self._base) for name in names]
        for lab in labs:
            if lab.directory.exists:
                lab.remove_if_crashed(say)
        token = new_token()
        options |= {"clusterset": names, "clusterset_token": token}
        options["feature_gates"] = {**feature_gates, "Multicluster": True}

        def start(number: int) -> None:
            labs[number - 1].up(
                nodes, family, lambda text: say(f"cluster-{number}: {text}"), cluster=number, **options
            )

        with (
            removed_on_failure([lab.directory for lab in labs], token, say),
            ThreadPoolExecutor(clusters) as pool,
        ):
            list(pool.map(start, range(1, clusters + 1)))
            _merge_kubeconfigs(labs)
            # In a thread, since the caller may have a running event loop.
            pool.submit(asyncio.run, self._connect(say)).result()

    async def _connect(self, say: Say) -> None:
        await interconnect.connect([lab.directory for lab in self.clusters])
        say("joining the ClusterSet, with cluster-1 as leader")
        await membership.create(self.clusters)

    def down(self) -> None:
        for lab in reversed(self.clusters):
            lab.down()

    @property
    def clusters(self) -> list[Lab]:
        """The existing clusters, in order. An ordinary lab is its own only cluster."""
        named = Lab(self.name, self._base)
        facts = named.directory.facts()
        labs = [Lab(name, self._base) for name in facts.clusterset] or [named]
        return [
            lab
            for lab in labs
            if lab.directory.exists and lab.directory.facts().clusterset_token == facts.clusterset_token
        ]

    def cluster(self, cluster: int | str) -> Lab:
        """Return one cluster's lab. Raises LabError."""
        found = {lab.directory.facts().cluster_id: lab for lab in self.clusters}
        if "" in found:
            raise LabError(f"the lab {self.name!r} has one cluster; `antrea-lab up --clusters 2` starts two")
        lab = found.get(str(cluster)) or found.get(f"cluster-{cluster}")
        if lab is None:
            raise LabError(f"the lab has no cluster {cluster!r}; it has {', '.join(found)}")
        return lab

    def locate(self, reference: str, default: Lab) -> tuple[Lab, str]:
        """Split "cluster-2/REST" into that cluster and REST. Without the prefix, it is in ``default``."""
        prefixed = re.fullmatch(r"(cluster-\d+)/(.+)", reference)
        if prefixed and default.directory.facts().clusterset:
            return self.cluster(prefixed[1]), prefixed[2]
        return default, reference

    @property
    def kubeconfig(self) -> Path:
        """The kubeconfig with a context for each cluster."""
        return self.clusters[0].kubeconfig

    @property
    def probe_ports(self) -> Path:
        return self.clusters[0].directory.probe_ports

    async def set_gateways(self, cluster: int | str, nodes: Sequence[str]) -> None:
        """Make exactly these nodes the cluster's gateway candidates."""
        lab = self.cluster(cluster)
        async with lab.client() as client:
            for node in [*nodes, *(other for other in lab.directory.nodes() if other not in nodes)]:
                await multicluster.set_gateway_candidate(client, node, node in nodes)

    async def partition(self, cluster: int | str, traffic: str = "all") -> None:
        """Cut a cluster off from the others: its "nodes", its "api" connections, or "all" of them."""
        await interconnect.set_partition(self.cluster(cluster).directory, traffic)

    async def reconnect(self, cluster: int | str) -> None:
        await interconnect.set_partition(self.cluster(cluster).directory, None)

    async def stop_leader(self) -> None:
        """Stop the leader's controller, and make its API unreachable for the other clusters."""
        await self.partition(1, "api")
        await asyncio.to_thread(self.cluster(1).stop_process, multicluster.LEADER)

    async def start_leader(self) -> None:
        await asyncio.to_thread(self.cluster(1).start_process, multicluster.LEADER)
        await self.reconnect(1)

    async def power_off(self, cluster: int | str) -> None:
        """Stop a member's nodes and multi-cluster controller abruptly. Its API keeps running."""
        lab = self.cluster(cluster)
        await asyncio.to_thread(lab.stop_process, multicluster.MEMBER, 0)
        await asyncio.gather(*(asyncio.to_thread(lab.power_off, node) for node in lab.directory.nodes()))

    async def power_on(self, cluster: int | str) -> None:
        lab = self.cluster(cluster)
        await asyncio.gather(*(asyncio.to_thread(lab.power_on, node) for node in lab.directory.nodes()))
        await asyncio.to_thread(lab.start_process, multicluster.MEMBER)


def _merge_kubeconfigs(labs: Sequence[Lab]) -> None:
    """Give each cluster's kubeconfig the contexts of all clusters."""
    merged: dict[str, Any] = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [],
        "users": [],
        "contexts": [],
    }
    for lab in labs:
        own = userfiles.document(userfiles.read(lab.kubeconfig), str(lab.kubeconfig))
        name = own["current-context"]
        merged["clusters"] += own["clusters"]
        merged["users"].append({**own["users"][0], "name": name})
        merged["contexts"].append({"name": name, "context": {"cluster": name, "user": name}})
    for lab in labs:
        text = yamlwriting.dump({**merged, "current-context": lab.directory.facts().cluster_id})
        write_atomically(lab.kubeconfig, text)
        write_atomically(lab.directory.clusterset_kubeconfig, text)
