"""Decide from the version of ovs-vswitchd what its userspace datapath can do."""

from __future__ import annotations

import re
from pathlib import Path

from agent.datapath.pipeline import unixctl
from runtime import log

logger = log.get(__name__)

# Older versions can abort when a connection expires whose NAT changes nothing (OVS commits 1116459b3 and
# 3833506db). Some of their patch releases have both fixes, but are not tested.
OLDEST_FOR_PORT_TRANSLATION = (3, 5)


def translates_ports(version: str) -> bool:
    """Return whether every connection can be committed with ``nat_on_collision``."""
    found = re.search(r"(\d+)\.(\d+)\.\d+", version)
    return found is not None and (int(found[1]), int(found[2])) >= OLDEST_FOR_PORT_TRANSLATION


async def query_port_translation(ovs_run_dir: Path) -> bool:
    """Return ``translates_ports`` for the running ovs-vswitchd, or False if its version is unknown."""
    try:
        version = await unixctl.call(unixctl.control_socket(ovs_run_dir), "version")
    except (OSError, unixctl.UnixctlError) as error:
        logger.warning(
            "The version of Open vSwitch is unknown, so source ports are not translated: %s", error
        )
        return False
    if translates_ports(version):
        return True
    logger.info(
        "A direct connection fails if it has the source port of a Service connection to the same endpoint. "
        "To avoid that on the userspace datapath, use Open vSwitch %d.%d or newer, as in Antrea's image",
        *OLDEST_FOR_PORT_TRANSLATION,
    )
    return False
