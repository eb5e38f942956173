"""Run ``antctl migrate`` in a test cluster, to its end or until it is killed."""

from __future__ import annotations

import json
import signal
import subprocess
import time
from pathlib import Path

from apis.antrea.migration import LABEL, Stage
from tests.cluster.cluster import Cluster
from tests.cluster.migration.probes import PROGRAMS
from tests.deploy.image import NAME

IMAGE = f"--image={NAME}"
UNCHECKED = "--skip-connectivity-check"  # where the probes check enough


def migrate(cluster: Cluster, *arguments: str, fails: bool = False, answer: str = "") -> str:
    """Return what the command prints."""
    began = time.monotonic()
    done = cluster.antctl("migrate", *arguments, check=False, input=answer)
    print(
        f"$ antctl migrate {' '.join(arguments)}  # {time.monotonic() - began:.0f} "
        f"s\n{done.stdout}{done.stderr}"
    )
    assert done.returncode == int(fails)
    return done.stdout + done.stderr


def killed_after(cluster: Cluster, when: int | str, steps: Path, *arguments: str) -> bool:
    """Kill the command as programs/killed_antctl.py describes. Return False if it ends first."""
    release_lock(cluster)
    python = cluster.antctl_path.with_name("python")
    command = [python, "-P", PROGRAMS / "killed_antctl.py", steps, str(when), "migrate", *arguments]
    done: subprocess.CompletedProcess[str] = cluster.plane.machine.run(
        *command, f"--kubeconfig={cluster.plane.admin}", check=False, timeout=1500
    )
    is_killed = done.returncode in (-signal.SIGKILL, 128 + signal.SIGKILL)
    assert is_killed or done.returncode == 0, done.stdout + done.stderr
    print(f"killed after: {steps.read_text().splitlines()[-1][:200]}" if is_killed else done.stdout)
    return is_killed


def kill_in_both_directions(cluster: Cluster, *arguments: str, first: Stage = Stage.STOPPED) -> None:
    """Kill a migration, its resumption and its rollback, each while a Node moves. Finish the rollback."""
    for stage in (first, Stage.STARTING):
        assert killed_after(cluster, json.dumps(stage), cluster.directory / "halfway", *arguments)
    rollback = ("--rollback", "--yes", UNCHECKED)
    assert killed_after(cluster, json.dumps(Stage.PREVIOUS), cluster.directory / "halfway-back", *rollback)
    release_lock(cluster)
    migrate(cluster, *rollback)


def migrate_with_kills(cluster: Cluster, *arguments: str) -> None:
    """Kill a migration after each step, and resume it."""
    while killed_after(cluster, 1, cluster.directory / "forward", *arguments):
        pass


def roll_back_with_kills(cluster: Cluster, *arguments: str) -> None:
    """Kill a rollback after each step, and resume it."""
    while _has_record(cluster):
        killed_after(cluster, 1, cluster.directory / "back", "--rollback", UNCHECKED, *arguments)
    release_lock(cluster)


def kill_and_roll_back(cluster: Cluster, count: int, *arguments: str) -> bool:
    """Kill a new migration after ``count`` steps, and roll it back. Return False if it has fewer steps."""
    is_killed = killed_after(cluster, count, cluster.directory / f"steps-{count}", *arguments)
    release_lock(cluster)
    if _has_record(cluster):
        migrate(cluster, "--rollback", "--yes", UNCHECKED)
    return is_killed


def _has_record(cluster: Cluster) -> bool:
    return "antrea-migration" in cluster.kubectl("-n", "kube-system", "get", "configmaps")


def release_lock(cluster: Cluster) -> None:
    """Spare the next run the wait for a killed run's Lease."""
    cluster.kubectl("-n", "kube-system", "delete", "lease", "antrea-migration", "--ignore-not-found")


def get(cluster: Cluster, *arguments: str) -> list[dict]:
    return json.loads(cluster.kubectl("get", *arguments, "-o", "json"))["items"]


def stages(cluster: Cluster) -> dict[str, str]:
    """Return the stage of each Node that has one."""
    labels = {node["metadata"]["name"]: node["metadata"]["labels"] for node in get(cluster, "nodes")}
    return {name: each[LABEL] for name, each in labels.items() if LABEL in each}
