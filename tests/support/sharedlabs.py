"""Labs that several test files use one after the other.

A file in tests/e2e names a configuration with ``pytest.mark.xdist_group`` and uses the ``lab`` fixture of
tests/e2e/conftest.py. It may leave API objects behind and restart processes. A file that leaves other changes
on a Node, or edits a configuration file, needs its own lab.
"""

from __future__ import annotations

import asyncio
import warnings
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from lab.handle import Lab
from tests.support import labreset
from tests.support.lab import running_lab

DATA = Path(__file__).parents[1] / "data"
DEFINITIONS = DATA / "network-policy-api"  # the CRDs of policy.networking.k8s.io
POLICY_API_GATES = {"AdminNetworkPolicy": True, "ClusterNetworkPolicy": True}


def _with_gates(*names: str) -> dict[str, Any]:
    return {"feature_gates": POLICY_API_GATES | dict.fromkeys(names, True), "load": DEFINITIONS}


# Arguments of ``running_lab``. Each lab has two Nodes in encap mode, without proxyAll.
CONFIGURATIONS: dict[str, dict[str, Any]] = {
    "ipv4": {},
    "ipv6": {"family": "ipv6"},
    "dual": {"family": "dual"},
    "ipv4-alpha": _with_gates("EgressTrafficShaping", "NodeLatencyMonitor", "NodeNetworkPolicy"),
    "dual-alpha": {
        "family": "dual",
        "agent_config": DATA / "dual-alpha-lab.conf",
        **_with_gates("L7NetworkPolicy", "PacketCapture", "TrafficControl"),
    },
}


def in_labs(*names: str) -> pytest.MarkDecorator:
    """Run a test in each of these configurations. For files that use more than one."""
    labs = [pytest.param(name, marks=pytest.mark.xdist_group(name)) for name in names]
    return pytest.mark.parametrize("lab", labs, indirect=True, scope="module")


class SharedLab:
    """Keeps at most one lab running."""

    def __init__(self) -> None:
        self.configuration: str | None = None  # of the running lab
        self.reusable = False
        self._stack = ExitStack()

    def acquire(self, configuration: str) -> Lab:
        """Return a clean lab: the running one after a reset if possible, otherwise a new one."""
        if configuration == self.configuration and self.reusable:
            try:
                asyncio.run(labreset.reset(self._lab, self._initial))
            except Exception as error:
                warnings.warn(f"Failed to reset the lab {configuration}, replacing it: {error}", stacklevel=1)
            else:
                return self._lab
        self.stop()
        self._lab = self._stack.enter_context(running_lab(configuration, **CONFIGURATIONS[configuration]))
        self._initial = asyncio.run(labreset.snapshot(self._lab))
        self.configuration, self.reusable = configuration, True
        return self._lab

    def stop(self) -> None:
        self.configuration, self.reusable = None, False
        self._stack.close()
