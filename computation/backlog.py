"""Apply deferred changes to Pods, Nodes and ExternalEntities that thousands of selectors match.

Updating all their groups takes long, so it runs during a flush and yields periodically. At each pause, a
group must contain the Pod exactly if the change is recorded in that group. So the Pod gets a temporary label
set, which is attached to or detached from one selector at a time. The Pod then moves between that and its
real label set for all selectors at once.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator

from computation.flushing import Pending
from computation.namespaces import LabelSet, Namespace
from computation.pods import Endpoint
from computation.population import Population
from computation.scopes import link, unlink
from computation.steps import Work, chunks


def catch_up(population: Population, place: Callable[[str], Namespace], pending: Pending) -> Iterator[None]:
    """Apply the endpoint updates that were deferred because they affect many groups, yielding periodically.

    ``place`` returns the Namespace with a given name, creating it if needed.
    """
    for (home, name), wanted in population.backlog.items():
        namespace = place(home)
        before = namespace.pods.get(name)
        if before is not None:
            yield from _leave(pending, name, before)
        if wanted is not None:
            # The member's label set may have been removed since, or never registered.
            label_set = namespace.label_sets.get(wanted.label_set.key)
            if label_set is None:
                label_set = yield from _linked(population, namespace, wanted.label_set)
            yield from _enter(pending, name, Endpoint(label_set, wanted.address, wanted.target, wanted.node))
        if before is not None and not before.label_set.pods:
            for part in chunks(list(before.label_set.selections)):
                for selection in part:
                    unlink(selection, before.label_set)
                yield
            population.selections.remove_label_set(before.label_set)
        population.tidy(namespace)
        yield
    population.backlog.clear()


def _linked(population: Population, namespace: Namespace, like: LabelSet) -> Generator[None, None, LabelSet]:
    label_set = LabelSet(namespace, like.key, like.labels)
    population.selections.register(label_set)
    work = Work()
    for scope in namespace.scopes:
        if scope in population.selections.links.crowded:
            yield from scope.build_index()
        for selection in scope.candidates(label_set.labels):
            if selection.matches(label_set):
                link(selection, label_set)
            if work.done():
                yield
        if work.done():
            yield
    return label_set


def _enter(pending: Pending, name: str, endpoint: Endpoint) -> Iterator[None]:
    label_set, namespace = endpoint.label_set, endpoint.label_set.namespace
    own = LabelSet(namespace, b"", {}, {name: endpoint})
    for part in chunks(label_set.selections):
        pending.touch(part, namespace, name, None, endpoint)
        for selection in part:
            selection.label_sets[own] = None
        yield
    namespace.pods[name] = label_set.pods[name] = own.pods.pop(name)
    for part in chunks(label_set.selections):
        for selection in part:
            del selection.label_sets[own]
        yield


def _leave(pending: Pending, name: str, endpoint: Endpoint) -> Iterator[None]:
    label_set, namespace = endpoint.label_set, endpoint.label_set.namespace
    own = LabelSet(namespace, b"", {})
    for part in chunks(label_set.selections):
        for selection in part:
            selection.label_sets[own] = None
        yield
    own.pods[name] = label_set.pods.pop(name)
    del namespace.pods[name]
    for part in chunks(label_set.selections):
        pending.touch(part, namespace, name, endpoint, None)
        for selection in part:
            del selection.label_sets[own]
        yield
