"""Stopping a Node's Pods gives every container its whole grace period, and all of them at the same time."""

from __future__ import annotations

import threading

import pytest

from agent.container.migration import sandboxes
from agent.host import cri_pb2 as cri
from agent.host.containerruntime import ContainerRuntime

PODS, CONTAINERS = 70, 9


class SlowRuntime:
    """No container stops before all have been asked to."""

    name = "containerd"

    def __init__(self) -> None:
        self.running = {str(number) for number in range(PODS)}
        self.all_asked = threading.Barrier(PODS * CONTAINERS, timeout=120)
        self.timeouts = set()

    def call(self, method: str, request: bytes = b"", delay: float = 0) -> bytes:
        if method == "ListPodSandbox":
            return cri.ListPodSandboxResponse(
                items=[{"id": each} for each in self.running]
            ).SerializeToString()
        if method == "ListContainers":
            container = {"state": 1, "annotations": {"io.kubernetes.pod.terminationGracePeriod": "3600"}}
            return cri.ListContainersResponse(containers=[container] * CONTAINERS).SerializeToString()
        if method == "StopContainer":
            self.timeouts.add((cri.StopContainerRequest.FromString(request).timeout, delay))
            self.all_asked.wait()
        if method == "StopPodSandbox":
            self.running.remove(cri.SandboxRequest.FromString(request).pod_sandbox_id)
        return b""


def test_containers_get_their_grace_periods_concurrently(monkeypatch) -> None:
    monkeypatch.setattr(sandboxes, "_SETTLE", 0)
    runtime = SlowRuntime()
    sandboxes.stop(runtime, lambda _: True)
    assert (runtime.running, runtime.timeouts) == (set(), {(3600, 3600)})


def test_longest_grace_period_fits_the_timeout_of_a_socket(tmp_path) -> None:
    annotations = {"io.kubernetes.pod.terminationGracePeriod": str(2**63 - 1)}
    container = cri.ListContainersResponse.Container(state=1, annotations=annotations)
    with pytest.raises(OSError, match="No such file"):  # not OverflowError
        sandboxes._stop_container(ContainerRuntime("containerd", "/socket", tmp_path), False, container)
