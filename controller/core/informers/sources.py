"""Feed Namespaces, Nodes, Pods and NetworkPolicies into the graph."""

from __future__ import annotations

from typing import Any

from apis.kubernetes import codec, protobuf
from client.resources import NAMESPACES, NETWORK_POLICIES, NODES, PODS
from computation.graph import Graph
from controller.core.informers.inputs import Key
from controller.core.informers.watches import Watches


def follow(watches: Watches, graph: Graph) -> None:
    def namespace(key: Key, value: Any) -> None:
        graph.delete_namespace(key[1]) if value is None else graph.upsert_namespace(value)

    def node(key: Key, value: Any) -> None:
        graph.delete_node(key[1]) if value is None else graph.upsert_node(value)

    def pod(key: Key, value: Any) -> None:
        graph.delete_pod(*key) if value is None else graph.upsert_pod(value)

    def policy(key: Key, value: Any) -> None:
        graph.delete_network_policy(*key) if value is None else graph.upsert_network_policy(value)

    watches.compute(NAMESPACES, codec.NAMESPACES, namespace, required=True)
    watches.compute(NODES, codec.NODES, node, required=True)
    watches.compute(PODS, codec.PODS, pod, lists=protobuf.PODS, required=True)
    watches.compute(NETWORK_POLICIES, codec.NETWORK_POLICIES, policy, required=True)
