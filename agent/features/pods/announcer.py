"""Keep each local Pod's announced addresses (``apis.announcements``) equal to those of its sandbox."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import cached_property

import msgspec

from agent.core.cni.locks import KeyedLocks
from agent.core.cni.mirrorpods import is_static
from agent.net.model import PodInterface
from apis.announcements import Announcement, announcement, current_addresses, reported_addresses
from apis.controlplane.holds import version_of
from apis.kubernetes.core import PodStatus
from apis.kubernetes.meta import IdentityMeta
from client.errors import ApiError, ConnectionFailed
from client.informer import KeyedInformer, tuple_key
from client.resources import PODS
from client.rest import STRATEGIC_MERGE_PATCH, RestClient
from runtime.workqueue import WorkQueue

# Seconds until a Pod without a sandbox loses its addresses. Most have ended by then, which saves the write.
WITHDRAW_AFTER = 5.0

NO_POD = "the Pod does not exist"  # an error of a Sandbox

_EXPECTED = ApiError, ConnectionFailed, OSError

Key = tuple[str, str]


class _Annotations(msgspec.Struct):
    config_hash: str = msgspec.field(name="kubernetes.io/config.hash", default="")


class _Meta(IdentityMeta):
    resource_version: str = ""
    annotations: _Annotations | None = None


class _Pod(msgspec.Struct, dict=True):
    metadata: _Meta
    status: PodStatus = msgspec.field(default_factory=PodStatus)

    @property
    def version(self) -> int:
        return version_of(self.metadata.resource_version)

    @cached_property
    def addresses(self) -> frozenset[str]:
        """Cached, because each new Pod is compared with all others."""
        return frozenset(current_addresses(self.status))

    def has(self, ips: tuple[str, ...]) -> bool:
        return self.addresses == set(ips)

    def runs_in(self, sandbox: Sandbox) -> bool:
        if is_static(sandbox.uid) and self.metadata.annotations is not None:
            return sandbox.uid == self.metadata.annotations.config_hash
        return sandbox.uid in ("", self.metadata.uid)


_decode = msgspec.json.Decoder(_Pod).decode


@dataclass(slots=True)
class Sandbox:
    container: str
    uid: str
    ips: tuple[str, ...]
    is_new: bool  # the watch may be behind, so only a write proves which addresses the Pod has
    version: int = 0  # the first known version of the Pod with these addresses
    error: str = ""  # of the last write


def announced_addresses(interface: PodInterface) -> tuple[str, ...]:
    """Return the addresses that kubelet will report: the first of each family."""
    first = {ip.version: str(ip) for ip in reversed(interface.ips)}
    return tuple(first[family] for family in sorted(first))


class Announcer:
    """``wanted`` returns whether the controller reads announcements. ``on_result`` follows each attempt.

    ``prepare`` gets a sandbox's addresses before they are first written, and may raise OSError.
    """

    def __init__(
        self,
        kube: RestClient,
        wanted: Callable[[], bool],
        on_result: Callable[[Sandbox], None],
        prepare: Callable[[tuple[str, ...]], Awaitable[None]],
    ) -> None:
        self._kube = kube
        self._wanted = wanted
        self._on_result = on_result
        self._prepare = prepare
        self._sandboxes: dict[Key, Sandbox] = {}
        self._locks = KeyedLocks()
        self.last_version = 0  # of the last write
        self.pods = KeyedInformer("Pod", _unless_ended, tuple_key)
        self.pods.on_object(self._on_pod)
        self.queue = WorkQueue(self._reconcile, name="pod-announcements", expected=_EXPECTED, workers=16)

    def add(self, interface: PodInterface, *, is_new: bool) -> Sandbox:
        """Start announcing a sandbox's addresses, unless that has begun."""
        sandbox, ips = self._sandboxes.get(interface.key), announced_addresses(interface)
        if sandbox is None or (sandbox.container, sandbox.ips) != (interface.container_id, ips):
            sandbox = Sandbox(interface.container_id, interface.pod_uid, ips, is_new)
            self._sandboxes[interface.key] = sandbox
        if not sandbox.version:
            self.queue.add(interface.key)
        return sandbox

    def remove(self, interface: PodInterface) -> None:
        sandbox = self._sandboxes.get(interface.key)
        if sandbox is not None and sandbox.container == interface.container_id:
            del self._sandboxes[interface.key]
            self.queue.add_after(interface.key, WITHDRAW_AFTER)

    def resync(self) -> None:
        for key in self._sandboxes:
            self.queue.add(key)

    def _on_pod(self, key: Key, _: _Pod | None, pod: _Pod | None) -> None:
        if key in self._sandboxes:
            self.queue.add(key)
        elif pod is not None:
            self.queue.add_after(key, WITHDRAW_AFTER)

    async def _reconcile(self, key: Key) -> None:
        pod, sandbox = self.pods.objects.get(key), self._sandboxes.get(key)
        if sandbox is None:
            if pod and (announced := announcement(pod.status)) and announced.ips:
                await self._write(key, pod)
            return
        try:
            await self._announce(key, sandbox, pod if pod and pod.runs_in(sandbox) else None)
        except _EXPECTED as error:
            sandbox.is_new, sandbox.error = False, str(error)
            raise
        finally:
            self._on_result(sandbox)

    async def _announce(self, key: Key, sandbox: Sandbox, pod: _Pod | None) -> None:
        if pod is None:
            if not sandbox.is_new or is_static(sandbox.uid):
                return  # the Pod has ended, or its event is still to come
            pod = _Pod(_Meta(uid=sandbox.uid))
        announced = announcement(pod.status)
        if pod.version < sandbox.version or not (announced or self._wanted()):
            return
        if not sandbox.version:
            await self._prepare(sandbox.ips)
        for other_key, other in list(self.pods.objects.items()) if not sandbox.version else ():
            if other_key != key and not other.addresses.isdisjoint(sandbox.ips):
                await self._write(other_key, other)
        if sandbox.is_new or not pod.has(sandbox.ips):
            pod = await self._write(key, pod)
        elif announced and announced.replaces and set(reported_addresses(pod.status)) == set(sandbox.ips):
            await self._write(key, pod, is_reported=True)
        sandbox.is_new = False
        if pod is None:
            sandbox.error = NO_POD
        elif not sandbox.version and pod.has(sandbox.ips):
            sandbox.version = pod.version

    async def _write(self, key: Key, pod: _Pod, *, is_reported: bool = False) -> _Pod | None:
        """Announce the addresses of the Pod's sandbox, or none. Return the new Pod, or None if it is gone."""
        async with self._locks.hold("/".join(key)):
            sandbox = self._sandboxes.get(key)
            ips = sandbox.ips if sandbox is not None and pod.runs_in(sandbox) else ()
            for _ in range(2):  # the first response can show addresses that the watch has not delivered
                earlier = {*reported_addresses(pod.status), *pod.addresses}
                condition = Announcement(ips, () if is_reported else tuple(sorted(earlier))).condition()
                metadata = {"uid": pod.metadata.uid} if pod.metadata.uid else {}
                body = {"metadata": metadata, "status": {"conditions": [condition]}}
                path = PODS.path(key[1], key[0], "status")
                try:
                    pod = _decode(await self._kube.patch(path, body, STRATEGIC_MERGE_PATCH))
                except ApiError as error:
                    if error.status == 404:
                        return None
                    raise
                self.last_version = pod.version
                if pod.has(ips):
                    break
            return pod


def _unless_ended(raw: bytes | msgspec.Raw) -> _Pod | None:
    pod = _decode(raw)
    return None if pod.status.has_ended else pod
