"""Start ovs-vswitchd with or without segmentation offload, as the agent requests.

ovs-vswitchd cannot turn ``userspace-tso-enable`` off, and turning it on breaks the ports that are open. So
only the command that starts it changes the key. Files in OVS's run directory carry the request.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from pathlib import Path

TSO_KEY = "userspace-tso-enable"  # in Open_vSwitch.other_config
RECEIVE_BUFFER = Path("/proc/sys/net/core/rmem_default")  # of the sockets that read Pods' packets


class OffloadFiles:
    def __init__(self, run_dir: Path) -> None:
        self.requested = run_dir / "antrea-tso.requested"  # by the agent; Pods may have offloads
        self.enabled = run_dir / "antrea-tso.enabled"  # the key is ours; holds RECEIVE_BUFFER's value
        self.supervised = run_dir / "antrea-tso.supervised"  # the start command runs again after an exit


def start_command(
    run_dir: Path, vsctl: Sequence[str], vswitchd: Sequence[str], *, userspace: bool
) -> tuple[str, ...]:
    """Return the command that prepares ``other_config`` and then becomes ``vswitchd``.

    On the kernel datapath it sets flow-restore-wait, which preserves datapath flows until the agent has
    reinstalled its flows. The userspace datapath has nothing to preserve.
    """
    files = OffloadFiles(run_dir)
    requested, enabled, supervised = (
        shlex.quote(str(path)) for path in (files.requested, files.enabled, files.supervised)
    )

    def run(verb: str, *words: str) -> str:
        return shlex.join([*vsctl, verb, "Open_vSwitch", ".", *words])

    steps = [
        f"true >{supervised}",
        f"if [ -e {requested} ]; then cat {RECEIVE_BUFFER} >{enabled}; "
        f"{run('set', f'other_config:{TSO_KEY}=true')}; "
        f"elif [ -e {enabled} ]; then {run('remove', 'other_config', TSO_KEY)} && rm {enabled}; fi",
        *(() if userspace else (run("set", "other_config:flow-restore-wait=true"),)),
        f"exec {shlex.join(vswitchd)}",
    ]
    return ("sh", "-c", " && ".join(steps))
