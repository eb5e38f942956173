"""Stop Pods' sandboxes through the container runtime. Kubelet then creates new ones for the same Pods.

The CNI installers of service meshes are killed instead. On SIGTERM they would uninstall their plugins, and
the Pods that start before them would miss the mesh.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from agent.host import cri_pb2 as cri
from agent.host.containerruntime import ContainerRuntime

_READY, _RUNNING, _NODE_NETWORK = 0, 1, 2  # values of three CRI enumerations
_GRACE_PERIOD = "io.kubernetes.pod.terminationGracePeriod"
_DEFAULT_GRACE = 30  # seconds, as in Kubernetes
_MAX_GRACE = 2_000_000  # seconds; Kubernetes has no limit, but the timeout of a socket has
_ROUNDS = 5
_SETTLE = 1.0  # seconds for the runtime to load a changed CNI configuration, and to finish a sandbox


@dataclass(frozen=True, slots=True)
class Sandbox:
    id: str
    pod: str  # NAMESPACE/NAME
    address: str
    annotations: Mapping[str, str]

    def belongs_to(self, daemon_sets: Collection[str]) -> bool:
        """``daemon_sets`` are NAMESPACE/NAME. The name of such a Pod has one more part."""
        return self.pod.rpartition("-")[0] in daemon_sets


def running(runtime: ContainerRuntime, host_network: bool = False) -> Iterator[Sandbox]:
    """Yield the ready sandboxes that use the Pod network, or with ``host_network`` all. Raises OSError."""
    for sandbox_id in _ready_ids(runtime):
        request = cri.SandboxRequest(pod_sandbox_id=sandbox_id).SerializeToString()
        try:
            response = runtime.call("PodSandboxStatus", request)
        except OSError:
            if sandbox_id in _ready_ids(runtime):
                raise
            continue
        status = cri.PodSandboxStatusResponse.FromString(response).status
        if host_network or status.linux.namespaces.options.network != _NODE_NETWORK:
            pod = f"{status.metadata.namespace}/{status.metadata.name}"
            yield Sandbox(sandbox_id, pod, status.network.ip, dict(status.annotations))


def stop(
    runtime: ContainerRuntime, is_selected: Callable[[Sandbox], bool], installers: Collection[str] = ()
) -> None:
    """Stop the selected sandboxes. The runtime must be unable to create new ones. Raises OSError."""
    for _ in range(_ROUNDS):
        time.sleep(_SETTLE)
        if not (selected := list(filter(is_selected, running(runtime)))):
            return
        with ThreadPoolExecutor(len(selected)) as pool:  # all grace periods run at the same time
            list(pool.map(partial(_stop, runtime, installers), selected))
    raise OSError(f"the sandbox of the Pod {selected[0].pod} keeps running: see the log of {runtime.name}")


def restart_installers(runtime: ContainerRuntime, installers: Collection[str]) -> None:
    """Kill the containers of these DaemonSets' Pods, which kubelet then starts again. Raises OSError."""
    for sandbox in running(runtime, host_network=True):
        if sandbox.belongs_to(installers):
            _stop_containers(runtime, sandbox, kill=True)


def _ready_ids(runtime: ContainerRuntime) -> list[str]:
    listed = cri.ListPodSandboxResponse.FromString(runtime.call("ListPodSandbox"))
    return [each.id for each in listed.items if each.state == _READY]


def _stop(runtime: ContainerRuntime, installers: Collection[str], sandbox: Sandbox) -> None:
    """Failures are left to the next round. If only the CNI plugin fails, kubelet repeats that part."""
    with suppress(OSError):  # StopPodSandbox would kill the containers without a grace period
        _stop_containers(runtime, sandbox, kill=sandbox.belongs_to(installers))
    with suppress(OSError):
        runtime.call("StopPodSandbox", cri.SandboxRequest(pod_sandbox_id=sandbox.id).SerializeToString())


def _stop_containers(runtime: ContainerRuntime, sandbox: Sandbox, kill: bool) -> None:
    request = cri.ListContainersRequest(filter={"pod_sandbox_id": sandbox.id}).SerializeToString()
    listed = cri.ListContainersResponse.FromString(runtime.call("ListContainers", request))
    with ThreadPoolExecutor(len(listed.containers) or 1) as pool:
        list(pool.map(partial(_stop_container, runtime, kill), listed.containers))


def _stop_container(
    runtime: ContainerRuntime, kill: bool, container: cri.ListContainersResponse.Container
) -> None:
    if container.state == _RUNNING:
        text = "0" if kill else container.annotations.get(_GRACE_PERIOD, "")
        grace = min(int(text), _MAX_GRACE) if text.isdecimal() else _DEFAULT_GRACE
        request = cri.StopContainerRequest(container_id=container.id, timeout=grace)
        runtime.call("StopContainer", request.SerializeToString(), grace)
