"""Start the lab of a chaos run, with its own small disks and a separate wall clock for each daemon."""

from __future__ import annotations

import shlex
import shutil
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from lab.directory import write_atomically
from lab.errors import LabError
from lab.handle import Lab
from lab.supervisor import flows
from runtime import userfiles, yamlwriting
from tests.chaos.replicas import separate_api_paths
from tests.chaos.schedule import AGENTS, AGGREGATOR, CONTROLLERS, NODES, Mode
from tests.e2e.multicluster.testbed import running_clusterset
from tests.support import release
from tests.support.lab import running_lab
from tests.support.sharedlabs import DEFINITIONS
from tests.support.smalldisk import PAGE, SmallDisk, small_disk

GATES = (
    "AdminNetworkPolicy", "ClusterNetworkPolicy", "L7NetworkPolicy", "NodeLatencyMonitor",
    "NodeNetworkPolicy", "PacketCapture", "TrafficControl", "AntreaIPAM", "SecondaryNetwork",
)  # fmt: skip
MANIFESTS = Path(__file__).with_name("manifests")
BRIDGING = release.CHECKOUT / "docs" / "examples" / "bridging.conf"
RELEASE = release.AFTER_0_2_0
MIB = 1 << 20
STORE_MIB = 64
RETENTION = "5m"  # so that the flow store is at its final size early in the run
# That cache keeps up to 12 MiB of deleted flows, which would hide a leak in the measured ovs-vswitchd.
_NO_EXACT_MATCH_CACHE = "ovs-vsctl set Open_vSwitch . other_config:emc-insert-inv-prob=0"
# Child processes keep the real clock. libfaketime's shared memory is only for them, and would outlive a kill.
# Python's table of interned strings grows by 2 MiB once, when enough file names have passed through it.
# The timer makes that happen before the measurements.
_LAUNCHER = """
import os, pathlib, runpy, select, sys, threading, time
time.sleep = lambda seconds: select.select([], [], [], seconds)  # libfaketime 0.9.10 breaks clock_nanosleep
if "LD_PRELOAD" not in os.environ:  # the daemon has restarted in place
    os.execv(os.environ["CHAOS_WRAPPER"], sys.argv[1:])
del os.environ["LD_PRELOAD"], sys.argv[0]
for path in pathlib.Path("/dev/shm").glob(f"*faketime_*_{os.getpid()}"):
    path.unlink()
warm_up = threading.Timer(30, lambda: all(sys.intern(str(-number)) for number in range(60_000)))
warm_up.daemon = True
warm_up.start()
runpy.run_path(sys.argv[0], run_name="__main__")
"""


def find_libfaketime() -> Path:
    for path in Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"):
        return path
    raise LabError("clock jumps need libfaketime; `tools/setup --chaos` installs it")


class Cluster:
    """A running lab, and the means to change its daemons' clocks, versions and free disk space."""

    def __init__(self, lab: Lab, scratch: Path, mode: Mode) -> None:
        self.lab, self.mode = lab, mode
        self.disks: dict[str, list[SmallDisk]] = {}
        self.release = release.Installation(scratch / "release", release.source(RELEASE))
        self._scratch = scratch

    def set_clock(self, process: str, offset: int) -> None:
        """Shift one process's wall clock by ``offset`` seconds from the real time, within a second."""
        write_atomically(self._scratch / process / "clock", f"{offset:+d}\n")

    def restart(self, process: str, released: bool = False) -> None:
        """Restart a daemon under libfaketime, from this checkout or from the latest release."""
        home = self._scratch / process
        name = CONTROLLERS[0] if process in CONTROLLERS else home.name
        commands = self.release.commands if released else Path(sys.executable).parent
        argv = [
            "env", f"LD_PRELOAD={find_libfaketime()}", f"FAKETIME_TIMESTAMP_FILE={home / 'clock'}",
            "FAKETIME_CACHE_DURATION=1", "FAKETIME_DONT_FAKE_MONOTONIC=1", "FAKETIME_FORCE_MONOTONIC_FIX=0",
            "NO_FAKE_STAT=1", f"CHAOS_WRAPPER={home / 'bin' / name}",
            str(commands / "python"), "-P", "-c", _LAUNCHER, str(commands / name),
        ]  # fmt: skip
        (home / "bin").mkdir(parents=True, exist_ok=True)
        write_atomically(home / "bin" / name, f'#!/bin/sh\nexec {shlex.join(argv)} "$@"\n', 0o700)
        self.set_clock(process, 0)
        self.lab.replace_process(process, home)

    def save_logs(self, output: Path) -> None:
        root = self.lab.directory.path
        for log in root.rglob("*.log"):
            shutil.copy(log, output / "-".join(log.relative_to(root).parts))


@contextmanager
def running_cluster(output: Path, mode: Mode = Mode.DEFAULT) -> Iterator[Cluster]:
    """Yield the cluster. Afterwards, copy its logs to ``output`` and remove it. Raises LabError."""
    find_libfaketime()
    if reason := release.why_not(RELEASE):
        raise LabError(reason)
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(TemporaryDirectory(prefix="antrea-chaos-")))
        options: dict[str, Any] = {
            "nodes": 1,  # the others join once their disks are mounted
            "controllers": len(CONTROLLERS),
            "failover": True,
            "proxy_all": True,
            "flows": True,
            "load": DEFINITIONS,
            "feature_gates": dict.fromkeys(GATES, True) | {"BGPPolicy": mode is not Mode.MULTICLUSTER},
            "agent_config": MANIFESTS / "antrea-agent.conf",
        }
        if mode is Mode.BRIDGING:
            text = options["agent_config"].read_text() + BRIDGING.read_text()
            options |= {"traffic_mode": "noEncap", "agent_config": scratch / "antrea-agent.conf"}
            options["agent_config"].write_text(text)
        if mode is Mode.MULTICLUSTER:
            lab = stack.enter_context(running_clusterset(**options)).cluster(1)
        else:
            lab = stack.enter_context(running_lab("chaos", **options))
        cluster = Cluster(lab, scratch, mode)
        for node in map(lab.directory.node, NODES[1:]):
            cluster.disks[node.name] = [
                stack.enter_context(small_disk(path, 32 * MIB // PAGE))
                for path in (node.run, node.cni, node.ovs, node.log)
            ]
        config = flows.configuration_file(lab.directory)
        store = stack.enter_context(small_disk(config.with_name("store"), 2 * STORE_MIB * MIB // PAGE))
        cluster.disks[AGGREGATOR] = [store]
        stack.callback(cluster.save_logs, output)
        settings = userfiles.document(config.read_text(), str(config))
        settings["flowStore"] = {"path": str(store.path), "maxSize": STORE_MIB, "retention": RETENTION}
        write_atomically(config, yamlwriting.dump(settings))
        lab.run_on_node(NODES[0], _NO_EXACT_MATCH_CACHE.split())
        separate_api_paths(lab)
        for process in (*CONTROLLERS, AGGREGATOR):
            cluster.restart(process)
        for name in NODES[1:]:
            lab.add_node(name)
        # A lab that starts with noEncap has two subnets, but multicast and the Egress pools need one.
        for node in map(lab.directory.node, NODES if mode is Mode.NO_ENCAP else ()):
            settings = userfiles.document(node.agent_config.read_text(), node.name)
            write_atomically(node.agent_config, yamlwriting.dump(settings | {"trafficEncapMode": "noEncap"}))
        for process in AGENTS:
            cluster.restart(process)
        yield cluster
