"""The released constructor of the Egress reconciler. The agent does not use it."""

from __future__ import annotations

from typing import Any

from agent.features.egress.applier import Applier
from agent.features.egress.controller import EgressReconciler
from agent.features.egress.placer import Placer
from agent.features.egress.pools import JOINING
from agent.features.egress.resolver import Resolver


class EgressController(EgressReconciler):
    """Builds the stages of an ``EgressReconciler``. Their constructors describe the arguments."""

    def __init__(
        self, node: str, egresses: Any, pools: Any, exceptions: Any, groups: Any, interfaces: Any,
        datapath: Any, reporter: Any, *, marks: Any = None, numbers: Any = None, default_limit: int = 255,
        separate_subnets: bool = True, traffic_shaping: bool = False, joining: float = JOINING,
        refusals: Any = None, handover: Any = None,
    ) -> None:  # fmt: skip
        placer = Placer(pools, handover, default_limit, separate_subnets)
        resolver = Resolver(node, egresses, groups, interfaces, marks, numbers, traffic_shaping)
        applier = Applier(resolver, datapath, reporter, placer.handover)
        super().__init__(placer, resolver, applier, exceptions, refusals)
        self.joining = joining
