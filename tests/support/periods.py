"""Long failure detection periods, so that a busy machine causes no failover in tests of something else.

A killed controller must restart with the same POD_NAME, or it waits for the Lease to expire. Releases before
0.2.0 reject these keys.
"""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lab import agentsettings
from runtime import yamlwriting
from runtime.periods import LEASE, PERIODS

LEASE_SECONDS = 60
FAILURE_SECONDS = 30

CONTROLLER = {"leaderElection": {"leaseDuration": f"{LEASE_SECONDS}s"}}  # also for antrea-mc-controller
AGENT = {
    "controllerHeartbeatTimeout": f"{FAILURE_SECONDS}s",
    "memberlist": {"gossipFailureTimeout": f"{FAILURE_SECONDS}s"},
    "multicluster": {"gatewayFailureTimeout": f"{FAILURE_SECONDS}s"},
}
# For `antctl install --set`.
ASSIGNMENTS = [f"{key}={LEASE_SECONDS if key == LEASE.key else FAILURE_SECONDS}s" for key in PERIODS]


@contextmanager
def lab_configs(
    agent_config: Path | None = None, controller_config: Path | None = None, failover: bool = False
) -> Iterator[dict[str, Path | None]]:
    """Yield the arguments ``agent_config`` and ``controller_config`` for ``Lab.up`` or ``ClusterSet.up``.

    Unless ``failover`` is true, each period that the given files do not set is long.
    """
    configs = {"agent_config": agent_config, "controller_config": controller_config}
    with tempfile.TemporaryDirectory() as directory:
        if not failover:
            for name, read, periods in (
                ("agent_config", agentsettings.read, AGENT),
                ("controller_config", agentsettings.read_controller, CONTROLLER),
            ):
                given = read(path) if (path := configs[name]) else {}
                path = configs[name] = Path(directory, name)
                path.write_text(yamlwriting.dump(agentsettings.merged(given, periods)))
        yield configs
