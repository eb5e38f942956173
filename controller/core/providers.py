"""Interfaces through which one feature uses another without importing it.

The providing feature inherits from the interface. A later feature gets it with
``controller.find(Interface)``.
"""

from __future__ import annotations

from controller.core.admission.limits import PolicyLimits
from controller.core.status.realization import Realization


class PolicyProvider:
    """The state that all kinds of policy share. Its feature is always enabled."""

    realization: Realization
    limits: PolicyLimits
