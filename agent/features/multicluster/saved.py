"""Store the topology on disk, so that an agent that restarts without the Kubernetes API still fails over."""

from __future__ import annotations

from pathlib import Path

import msgspec

from agent.features.multicluster.model import Topology
from runtime import log
from runtime.files import replace_file

logger = log.get(__name__)

FILE = "multicluster.json"  # in the agent's run directory
_LIMIT = 16 << 20


def load(path: Path) -> Topology | None:
    """Return the stored topology, or None if there is no valid one."""
    try:
        if not path.is_file():
            return None
        with path.open("rb") as file:
            data = file.read(_LIMIT)
        return msgspec.json.decode(data, type=Topology, dec_hook=lambda kind, value: kind(str(value)))
    except (OSError, ValueError, RecursionError, msgspec.DecodeError) as error:
        logger.warning("Ignoring %s; gateway failover waits for the Kubernetes API: %s", path, error)
        return None


def save(path: Path, topology: Topology) -> None:
    """Write the file, or delete it if the cluster has no gateway or peer. A failure is only logged."""
    try:
        path.unlink(missing_ok=True)  # a full disk must not preserve an outdated topology
        if topology.gateways or topology.peers:
            replace_file(path, msgspec.json.encode(topology, enc_hook=str), 0o600)
    except OSError as error:
        logger.warning("Failed to write %s: %s", path, error)
