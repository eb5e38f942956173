"""Reconcile the PacketCaptures of this Node's Pods: claim, start, report, and delete the file."""

from __future__ import annotations

import asyncio
from pathlib import Path

import msgspec

from agent.core.interfaces import InterfaceChange
from agent.features.packetcapture import files
from agent.features.packetcapture.budget import Budget
from agent.features.packetcapture.capture import Capture, Dependencies, condition
from apis.antrea.packetcaptures import STARTED, PacketCapture, PacketCaptureStatus
from client.errors import ApiError, ConnectionFailed
from client.informer import Informer
from client.reflector import Reflector
from client.resources import PACKET_CAPTURES
from runtime.quota import QuotaExceeded
from runtime.workqueue import WorkQueue

QUOTA_RETRY = 1.0  # seconds


class CaptureController:
    """Run it and its ``reflector``."""

    def __init__(self, using: Dependencies) -> None:
        self._using = using
        self._node = using.settings.node_name
        self._budget = Budget(using.settings.config)
        self._captures: dict[str, Capture] = {}  # the started ones, by name
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._queue = WorkQueue(
            self._reconcile, name="packetcaptures", expected=(ApiError, ConnectionFailed, OSError)
        )
        self._table = Informer("PacketCapture", msgspec.json.Decoder(PacketCapture).decode)
        self._table.on_object(lambda name, *_: self._queue.add(name))
        self.reflector = Reflector(using.kube, PACKET_CAPTURES.path(), self._table, optional=True)

    def find(self, uid: str) -> Capture | None:
        return next((each for each in self._captures.values() if each.request.metadata.uid == uid), None)

    async def run(self) -> None:
        unsubscribe = self._using.interfaces.subscribe(self._on_interface)
        try:
            await self._table.wait_synced()
            await self._restore()
            async with asyncio.TaskGroup() as self._group:
                await self._queue.run()
        finally:
            unsubscribe()
            for capture in self._captures.values():
                self._budget.release(capture.request)
            self._captures.clear()

    def _on_interface(self, change: InterfaceChange) -> None:
        for name, request in self._table.objects.items():
            if (pod := request.spec.pod) and (pod.namespace, pod.name) == change.interface.key:
                self._queue.add(name)

    async def _restore(self) -> None:
        """Take over the files of existing captures, and remove those of deleted ones."""
        for name, request in list(self._table.objects.items()):
            self._queue.add(name)
            if request.status.node_name == self._node and request.status.is_true(STARTED):
                capture = self._add(request)
                await capture.restore()
                self._budget.finish(request, capture.progress.size)
        directory = Path(self._using.settings.config.packet_capture.directory)
        keep = {capture.path.name for capture in self._captures.values()}
        await asyncio.to_thread(files.remove_others, directory, keep)

    async def _reconcile(self, name: str) -> None:
        request, capture = self._table.objects.get(name), self._captures.get(name)
        if capture and request and capture.request.metadata.uid == request.metadata.uid:
            await self._write_status(request, capture.status)
            return
        if capture:
            await self._remove(name)
        if request is None or request.status.is_true(STARTED):
            return
        pod = request.spec.pod
        if request.status.node_name == self._node:
            await self._start(request)
        elif not request.status.node_name and pod and self._using.interfaces.by_pod(pod.namespace, pod.name):
            await self._report_waiting(request, "Pending")  # the watch delivers the accepted claim

    async def _start(self, request: PacketCapture) -> None:
        name = request.metadata.name
        try:
            request.spec.validate()
            limit = self._budget.start(request)
        except ValueError as error:
            if isinstance(error, QuotaExceeded):
                self._queue.add_after(name, QUOTA_RETRY)
            await self._report_waiting(request, "NotStarted", str(error))
            return
        capture = self._add(request)

        async def run() -> None:
            await capture.run(*limit)
            self._budget.finish(request, capture.progress.size)

        self._tasks[name] = self._group.create_task(run(), name=f"packetcapture-{name}")

    def _add(self, request: PacketCapture) -> Capture:
        name = request.metadata.name
        self._captures[name] = Capture(request, self._using, lambda: self._queue.add(name))
        return self._captures[name]

    async def _remove(self, name: str) -> None:
        if task := self._tasks.pop(name, None):
            task.cancel()
            await asyncio.wait([task])
        await asyncio.to_thread(self._captures[name].path.unlink, missing_ok=True)
        self._budget.release(self._captures.pop(name).request)

    async def _report_waiting(self, request: PacketCapture, reason: str, message: str = "") -> None:
        current = request.status.condition(STARTED)
        if (request.status.node_name, current.reason, current.message) != (self._node, reason, message):
            conditions = [condition(STARTED, False, reason, message)]
            await self._write_status(request, PacketCaptureStatus(self._node, conditions=conditions))

    async def _write_status(self, request: PacketCapture, status: PacketCaptureStatus) -> None:
        if status == request.status:
            return
        # A merge patch must also name the fields that have their default value.
        fields = {"numberCaptured": 0, "numberDropped": 0, "filePath": "", **msgspec.to_builtins(status)}
        patch = {"metadata": {"resourceVersion": request.metadata.resource_version}, "status": fields}
        try:
            await self._using.kube.patch(PACKET_CAPTURES.path(request.metadata.name, "", "status"), patch)
        except ApiError as error:
            if error.status not in (404, 409):  # otherwise the watch delivers the change
                raise
