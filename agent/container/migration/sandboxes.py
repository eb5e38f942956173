"""Stop Pods' sandboxes through the container runtime. Kubelet then creates new ones for the same Pods."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping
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


def running(runtime: ContainerRuntime) -> Iterator[Sandbox]:
    """Yield the ready sandboxes that use the Pod network. Raises OSError."""
    for sandbox_id in _ready_ids(runtime):
        request = cri.SandboxRequest(pod_sandbox_id=sandbox_id).SerializeToString()
        try:
            response = runtime.call("PodSandboxStatus", request)
        except OSError:
            if sandbox_id in _ready_ids(runtime):
                raise
            continue
        status = cri.PodSandboxStatusResponse.FromString(response).status
        if status.linux.namespaces.options.network != _NODE_NETWORK:
            pod = f"{status.metadata.namespace}/{status.metadata.name}"
            yield Sandbox(sandbox_id, pod, status.network.ip, dict(status.annotations))


def stop(runtime: ContainerRuntime, is_selected: Callable[[Sandbox], bool]) -> None:
    """Stop the selected sandboxes. The runtime must be unable to create new ones. Raises OSError."""
    for _ in range(_ROUNDS):
        time.sleep(_SETTLE)
        if not (selected := list(filter(is_selected, running(runtime)))):
            return
        with ThreadPoolExecutor(len(selected)) as pool:  # all grace periods run at the same time
            list(pool.map(partial(_stop, runtime), selected))
    raise OSError(f"the sandbox of the Pod {selected[0].pod} keeps running: see the log of {runtime.name}")


def _ready_ids(runtime: ContainerRuntime) -> list[str]:
    listed = cri.ListPodSandboxResponse.FromString(runtime.call("ListPodSandbox"))
    return [each.id for each in listed.items if each.state == _READY]


def _stop(runtime: ContainerRuntime, sandbox: Sandbox) -> None:
    """Failures are left to the next round. If only the CNI plugin fails, kubelet repeats that part."""
    with suppress(OSError):
        request = cri.ListContainersRequest(filter={"pod_sandbox_id": sandbox.id}).SerializeToString()
        listed = cri.ListContainersResponse.FromString(runtime.call("ListContainers", request))
        # StopPodSandbox would kill the containers without a grace period.
        with ThreadPoolExecutor(len(listed.containers) or 1) as pool:
            list(pool.map(partial(_stop_container, runtime), listed.containers))
    with suppress(OSError):
        runtime.call("StopPodSandbox", cri.SandboxRequest(pod_sandbox_id=sandbox.id).SerializeToString())


def _stop_container(runtime: ContainerRuntime, container: cri.ListContainersResponse.Container) -> None:
    if container.state == _RUNNING:
        text = container.annotations.get(_GRACE_PERIOD, "")
        grace = min(int(text), _MAX_GRACE) if text.isdecimal() else _DEFAULT_GRACE
        request = cri.StopContainerRequest(container_id=container.id, timeout=grace)
        runtime.call("StopContainer", request.SerializeToString(), grace)
