"""Run the leader's components."""

from __future__ import annotations

from collections.abc import Callable

from client.rest import RestClient
from multicluster.config import MultiClusterConfig
from multicluster.context import Component
from multicluster.leader.clusterinfo import ClusterInfoImports
from multicluster.leader.context import Leader
from multicluster.leader.identities import Identities
from multicluster.leader.members import Members
from multicluster.leader.policies import Policies
from multicluster.leader.services import ServiceImports

COMPONENTS: tuple[Callable[[Leader], Component], ...] = (
    Members,
    ClusterInfoImports,
    ServiceImports,
    Identities,
    Policies,
)


async def run_leader(kube: RestClient, namespace: str, config: MultiClusterConfig) -> None:
    leader = Leader(kube, namespace, config)
    await leader.run([build(leader) for build in COMPONENTS])
