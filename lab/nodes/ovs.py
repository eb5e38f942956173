"""Run a node's ovsdb-server and ovs-vswitchd, and create br-phy for the userspace datapath.

br-phy carries the node's IP; the agent manages br-int. Both daemons run in the foreground under the lab's
supervisor, because OVS's own monitor does not restart them after SIGKILL.
"""

from __future__ import annotations

import asyncio
import shutil
import subprocess
from pathlib import Path

from agent.host.vswitchd import start_command
from lab.addressing import UNDERLAY_MTU
from lab.directory import NodeDirectory
from lab.errors import LabError
from lab.nodes import netns
from lab.shell import run

SCHEMA = Path("/usr/share/openvswitch/vswitch.ovsschema")
PROGRAMS = ("ovsdb-server", "ovs-vswitchd", "ovs-vsctl", "ovsdb-tool")
SBIN = "/usr/sbin:/sbin:/usr/local/sbin"


def program(name: str) -> str:
    """Find an Open vSwitch program in PATH or the sbin directories. Raises LabError."""
    found = shutil.which(name) or shutil.which(name, path=SBIN)
    if found is None:
        raise LabError(
            f"{name} is missing: a lab with nodes needs Open vSwitch. "
            "On Debian: apt-get install openvswitch-switch. "
            "`antrea-lab up --nodes 0` does without"
        )
    return found


def require() -> None:
    """Raise LabError if Open vSwitch is not installed."""
    for name in PROGRAMS:
        program(name)
    if not SCHEMA.exists():
        raise LabError(f"{SCHEMA} is missing; Debian's openvswitch-switch brings it")


def require_kernel_datapath() -> None:
    """Load the openvswitch kernel module if needed. Raises LabError if it is unavailable."""
    modprobe = shutil.which("modprobe") or shutil.which("modprobe", path=SBIN)
    if modprobe:  # fails where it is built into the kernel
        subprocess.run([modprobe, "openvswitch"], capture_output=True, timeout=20)
    asked = subprocess.run([program("ovs-dpctl"), "dump-dps"], capture_output=True, text=True, timeout=20)
    if asked.returncode:
        raise LabError(
            "this kernel has no Open vSwitch: the module openvswitch is not loaded and was not found; "
            "take the userspace datapath (--datapath userspace), which has no --encryption"
        )


def environment(node: NodeDirectory) -> dict[str, str]:
    """Return the environment that points OVS programs at this node's daemons."""
    return {"OVS_RUNDIR": str(node.ovs), "OVS_LOGDIR": str(node.log), "OVS_DBDIR": str(node.ovs)}


def database_command(node: NodeDirectory) -> list[str]:
    run_dir = node.ovs
    return [
        program("ovsdb-server"),
        str(run_dir / "conf.db"),
        f"--remote=punix:{run_dir / 'db.sock'}",
        f"--pidfile={run_dir / 'ovsdb-server.pid'}",
        "-vconsole:info",
        "-vsyslog:off",
    ]


def switch_command(node: NodeDirectory, datapath: str) -> list[str]:
    """Return the command line that starts ovs-vswitchd as ``start_ovs`` does."""
    run_dir = node.ovs
    command = [
        program("ovs-vswitchd"),
        f"unix:{run_dir / 'db.sock'}",
        f"--pidfile={run_dir / 'ovs-vswitchd.pid'}",
        "-vconsole:info",
        "-vsyslog:off",
    ]
    return list(
        start_command(run_dir, [*_vsctl(node), "--no-wait"], command, userspace=datapath == "userspace")
    )


async def create_database(node: NodeDirectory) -> None:
    """Create the OVSDB file if it is missing. A restarted node keeps its ports."""
    database = node.ovs / "conf.db"
    if not database.exists():
        await run([program("ovsdb-tool"), "create", str(database)])  # with the schema of its own version


def _vsctl(node: NodeDirectory) -> list[str]:
    """Return the ovs-vsctl prefix. It retries, since the socket exists before ovsdb-server listens."""
    return [program("ovs-vsctl"), "--timeout=15", "--retry", f"--db=unix:{node.ovs / 'db.sock'}"]


async def initialize(node: NodeDirectory) -> None:
    """Wait for ovsdb-server and initialize its database."""
    socket = node.ovs / "db.sock"
    deadline = asyncio.get_running_loop().time() + 60.0
    while not socket.exists():
        if asyncio.get_running_loop().time() > deadline:
            raise LabError(f"ovsdb-server of {node.name} did not start; its log is in {node.log}")
        await asyncio.sleep(0.01)
    await run([*_vsctl(node), "--no-wait", "init"])


async def make_underlay_bridge(node: NodeDirectory, namespace: str) -> None:
    """Declare br-phy and wait until vswitchd has made its interface."""
    # Waits for vswitchd: when it returns, the interface br-phy is there.
    await run(
        [
            *_vsctl(node),
            "--may-exist", "add-br", "br-phy",
            "--", "set", "bridge", "br-phy", "datapath_type=netdev", "fail_mode=standalone",
            f"other_config:hwaddr={netns.mac_of(namespace, 'br-phy')}",
            "--", "set", "interface", "br-phy", f"mtu_request={UNDERLAY_MTU}",
            "--", "--may-exist", "add-port", "br-phy", "eth0",
        ],
        env=environment(node),
    )  # fmt: skip
    for _ in range(100):
        code, _, _ = await run(["ip", "-n", namespace, "link", "show", "br-phy"], check=False)
        if code == 0:
            return
        await asyncio.sleep(0.05)
    raise LabError(f"ovs-vswitchd of {node.name} did not make br-phy; its log is in {node.log}")


def in_netns(namespace: str, argv: list[str]) -> list[str]:
    """Wrap a command to run in a network namespace. nsenter execs it, so the PID is unchanged."""
    return ["nsenter", f"--net={netns.path_of(namespace)}", "--", *argv]
