"""Accessors for the Pod fields that the simulated kubelet uses."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from lab.pods import COMMAND

Pod = dict[str, Any]
DEFAULT_GRACE = 30
TERMINAL = ("Succeeded", "Failed")
MIRROR = "kubernetes.io/config.mirror"  # the annotation that marks a mirror Pod


def key(pod: Pod) -> str:
    return f"{pod['metadata'].get('namespace', '')}/{pod['metadata']['name']}"


def containers(pod: Pod) -> list[dict[str, Any]]:
    """Return the Pod's long-running containers, including sidecars (restartable init containers)."""
    spec = pod.get("spec") or {}
    sidecars = [c for c in spec.get("initContainers") or [] if c.get("restartPolicy") == "Always"]
    return [*sidecars, *(spec.get("containers") or [])]


def declared_ports(pod: Pod) -> list[tuple[str, int]]:
    """Return the (protocol, port) pairs that the Pod's containers declare."""
    return [
        (port.get("protocol") or "TCP", int(port["containerPort"]))
        for container in containers(pod)
        for port in container.get("ports") or []
        if port.get("containerPort")
    ]


def command(pod: Pod) -> list[str]:
    """Return the command that the Pod runs instead of the lab's default test server, or an empty list.

    It comes from a container that has the special image ``COMMAND`` and no ports.
    """
    for container in containers(pod):
        if container.get("image") == COMMAND and not container.get("ports"):
            return [*(container.get("command") or ()), *(container.get("args") or ())]
    return []


def host_network(pod: Pod) -> bool:
    return bool((pod.get("spec") or {}).get("hostNetwork"))


def config_hash(pod: Pod) -> str:
    """Return a mirror Pod's static manifest hash, or "" for other Pods."""
    annotations = pod["metadata"].get("annotations") or {}
    return str(annotations.get("kubernetes.io/config.hash") or "") if MIRROR in annotations else ""


def restart_policy(pod: Pod) -> str:
    return str((pod.get("spec") or {}).get("restartPolicy") or "Always")


def terminating(pod: Pod) -> bool:
    return bool(pod["metadata"].get("deletionTimestamp"))


def grace_seconds(pod: Pod) -> float:
    """Return the Pod's termination grace period."""
    value = pod["metadata"].get("deletionGracePeriodSeconds")
    if value is None:
        value = (pod.get("spec") or {}).get("terminationGracePeriodSeconds")
    return float(DEFAULT_GRACE if value is None else value)


def terminal(pod: Pod) -> bool:
    """Return whether the Pod's phase is Succeeded or Failed."""
    return (pod.get("status") or {}).get("phase") in TERMINAL


def probe_port(container: dict[str, Any], port: int | str) -> int | None:
    """Resolve a readiness probe's port, which is a number or the name of a container port."""
    if isinstance(port, int) or str(port).isdigit():
        return int(port)
    for declared in container.get("ports") or []:
        if declared.get("name") == port:
            return int(declared["containerPort"])
    return None


def readiness_probes(pod: Pod) -> Iterator[tuple[str, dict[str, Any], dict[str, Any]]]:
    """(container name, container, probe) of every container that has a readiness probe."""
    for container in containers(pod):
        if probe := container.get("readinessProbe"):
            yield container["name"], container, probe
