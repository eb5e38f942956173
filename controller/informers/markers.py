"""Which Pods of a node the agents may rely on: all that follows from them has been published.

An agent lets a Pod onto the network once the policies that apply to it are in force. It can know that it has
received all of them only if it is told: after the changes that follow from a Pod, its node's stream carries a
marker with the Pod's uid, and a stream that begins carries one for each Pod of the node that is known.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice, starmap
from typing import Any

from controller.informers.inputs import Key, Operation

Mark = Callable[[str, str, str, str], object]  # node, namespace, name, uid
_FEW = 128  # Pods of a node, among which nobody looks for those that have gone


class Markers:
    """``mark`` puts a marker into the streams of a node. ``exists`` tells whether a Pod, by key and uid, is
    still there."""

    def __init__(self, mark: Mark, exists: Callable[[Key, str], bool]) -> None:
        self._mark = mark
        self._exists = exists
        self._pods: dict[str, dict[Key, str]] = {}  # by node: the uid of each Pod
        self._tidy_at: dict[str, int] = {}  # by node: with so many Pods, half of them may have gone

    def settled(self, operations: Iterable[Operation]) -> None:
        """The consequences of these states of Pods are in the stores."""
        for operation in operations:
            pod: Any = operation.value
            node = pod.spec.node_name
            if not node or pod.spec.host_network:
                continue
            pods = self._pods.get(node)
            if pods is None:
                self._forget_nodes()
                pods = self._pods[node] = {}
            uid = pod.metadata.uid
            if pods.get(operation.key) != uid:
                pods[operation.key] = uid
                self._mark(node, *operation.key, uid)
                if len(pods) > self._tidy_at.get(node, _FEW):
                    self._tidy(node)

    def known(self, node: str) -> Iterator[tuple[str, str, str]]:
        """(namespace, name, uid) of the node's Pods. What has gone meanwhile is forgotten on the way."""
        self._tidy(node)
        for (namespace, name), uid in self._pods.get(node, {}).items():
            yield namespace, name, uid

    def _tidy(self, node: str) -> None:
        self._tidy_at.pop(node, None)
        pods = {key: uid for key, uid in self._pods.pop(node, {}).items() if self._exists(key, uid)}
        if pods:
            self._pods[node] = pods
            self._tidy_at[node] = max(2 * len(pods), _FEW)

    def _forget_nodes(self) -> None:
        """A node that has gone asks no more. Each that comes looks at two others, so they do not pile up."""
        for node in list(islice(self._pods, 2)):
            pods = self._pods.pop(node)
            if any(starmap(self._exists, reversed(pods.items()))):
                self._pods[node] = pods  # now the last to be looked at
            else:
                self._tidy_at.pop(node, None)
