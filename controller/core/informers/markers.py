"""Notify agents once all the policy changes caused by a Pod have been published.

An agent connects a Pod only after its policies are enforced, so it must know when it has them all. After
those changes, the Node's stream carries a marker with the Pod's UID. A new stream gets one for each known Pod
on the Node.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice, starmap
from typing import Any

from controller.core.informers.inputs import Key, Operation

Mark = Callable[[str, str, str, str], object]  # node, namespace, name, uid
_FEW = 128  # Pods per Node below which deleted ones are not pruned


class Markers:
    """Sends each agent a marker event once all policies of a new Pod on its Node are published.

    ``mark`` sends the event; ``exists`` checks a Pod by key and UID.
    """

    def __init__(self, mark: Mark, exists: Callable[[Key, str], bool]) -> None:
        self._mark = mark
        self._exists = exists
        self._pods: dict[str, dict[Key, str]] = {}  # by node: the uid of each Pod
        self._tidy_at: dict[str, int] = {}  # by Node: the Pod count that triggers the next pruning

    def settled(self, operations: Iterable[Operation]) -> None:
        """Notify agents that the policies of the new Pods among these updates are fully published."""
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

    def uid(self, node: str, key: Key) -> str:
        """Return the UID of a Node's Pod. It may be empty for a Pod that is very new, or deleted."""
        return self._pods.get(node, {}).get(key, "")

    def repeat(self, node: str, key: Key) -> None:
        """Send a relabelled Pod's marker again, so that its agent defers none of its new policies."""
        if uid := self.uid(node, key):
            self._mark(node, *key, uid)

    def known(self, node: str) -> Iterator[tuple[str, str, str]]:
        """Prune the Node's deleted Pods, and yield (namespace, name, uid) of the others."""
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
        """Check the next two tracked Nodes in rotation, and drop those that have no Pods left.

        This runs whenever a Node is added, so that entries for deleted Nodes do not accumulate.
        """
        for node in list(islice(self._pods, 2)):
            pods = self._pods.pop(node)
            if any(starmap(self._exists, reversed(pods.items()))):
                self._pods[node] = pods  # move to the end
            else:
                self._tidy_at.pop(node, None)
