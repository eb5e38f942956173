"""Interfaces through which one feature uses another without importing it.

The providing feature inherits from the interface. A later feature gets it with
``controller.find(Interface)``.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable

from apis.ippools import PoolRange
from apiserver.admission import Handler
from controller.core.admission.limits import PolicyLimits
from controller.core.informers.tables import Table, Value
from controller.core.status.realization import Realization


class PolicyProvider:
    """The state that all kinds of policy share. Its feature is always enabled."""

    realization: Realization
    limits: PolicyLimits


class OverlapChecker(ABC):
    """Compares pools with the cluster's other address ranges. Its feature is always enabled."""

    @abstractmethod
    def check_pools(
        self, pools: Table[Value], ranges_of: Callable[[Value], Iterable[PoolRange]], handler: Handler
    ) -> Handler:
        """Include a kind of pool in the comparisons, and add warnings to its admission handler."""
