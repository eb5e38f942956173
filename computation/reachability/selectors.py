"""The label selectors that the policies of one state use."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from computation.graph import Graph
from computation.policies import Policy
from computation.reachability.peers import PeerSelector, selector_of
from computation.scopes import Selection
from computation.unions import Union


class SelectorUse(NamedTuple):
    """A selector that contributes members to an applied-to group (``is_target``) or to an address group."""

    selector: PeerSelector
    group: str
    is_target: bool
    selection: Selection


class Backends(NamedTuple):
    """The selector of a Service that a rule names in ``toServices``."""

    selector: PeerSelector
    group: str
    is_target: bool = False


def enforced_policies(graph: Graph) -> list[Policy]:
    return [each for each in graph.policies() if not (each.staged or each.barred_by)]


def uses_of(graph: Graph, policy: Policy) -> Iterator[SelectorUse]:
    """Yield the selectors of a policy, including those of the Groups and ClusterGroups that it refers to."""
    for is_target, groups in ((True, policy.targets), (False, policy.addresses)):
        for group in groups:
            whole = group.selection
            for part in whole.parts if isinstance(whole, Union) else (whole,):
                selector = selector_of(graph, part)
                if is_target and isinstance(whole, Union) and whole.home:
                    selector = selector._replace(namespace=whole.home)
                yield SelectorUse(selector, whole.name, is_target, part)
