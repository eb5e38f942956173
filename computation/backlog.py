"""Pods that thousands of selectors select: their changes wait for the flush, and are made there in steps.
So it is with Nodes and external entities.

At each pause every group has to have the pod exactly if that is noted there. So the pod is in a label set of
its own meanwhile, which is linked or unlinked selection by selection; from there to its real label set, or
back, it moves at once for all of them.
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
    """Make the changes of `Population.backlog`. ``place`` finds or makes a namespace of the population."""
    for (home, name), wanted in population.backlog.items():
        namespace = place(home)
        before = namespace.pods.get(name)
        if before is not None:
            yield from _leave(pending, name, before)
        if wanted is not None:
            # The label set that it came with may be gone by now, or may never have been there.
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
