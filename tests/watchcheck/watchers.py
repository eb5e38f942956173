"""Watch clients that record what they receive, for the model to check between rounds."""

from __future__ import annotations

import asyncio
import base64
import json
from collections import deque
from contextlib import aclosing, suppress
from ipaddress import IPv4Address

from google.protobuf.json_format import MessageToDict

from apis.controlplane import v1beta2_pb2
from apis.envelope import unwrap
from client.errors import ApiError, ConnectionFailed
from client.resources import CP_ADDRESS_GROUPS, CP_APPLIED_TO_GROUPS, CP_NETWORK_POLICIES
from client.watch import watch
from tests.watchcheck.model import ADDRESSES, APPLIED_TO, KINDS, POLICY, Event, Policy, Position, Violation

RESOURCES = {POLICY: CP_NETWORK_POLICIES, APPLIED_TO: CP_APPLIED_TO_GROUPS, ADDRESSES: CP_ADDRESS_GROUPS}


def value_of(kind, body):
    """Convert an API object to the model's form."""

    def members(key):
        found = [
            (
                each["pod"]["name"],
                "".join(str(IPv4Address(base64.b64decode(ip)[-4:])) for ip in each.get("ips", ())),
            )
            for each in body.get(key) or ()
        ]
        if len(set(found)) < len(found):
            raise Violation(f"{body} repeats a member")
        return frozenset(found)

    if kind == POLICY:
        [rule], [target] = body["rules"], body["appliedToGroups"]
        [source], port = rule["from"]["addressGroups"], rule["services"][0]["port"]
        return Policy(target, source, port["intVal"] if isinstance(port, dict) else port)
    if kind.endswith("Patch"):
        return members("addedGroupMembers"), members("removedGroupMembers")
    return members("groupMembers")


def _decode(frame, protobuf):
    if not protobuf:
        return json.loads(frame.object)
    envelope = unwrap(frame.object)
    # Bookmarks have only metadata, which is field 1 of every kind.
    message = getattr(v1beta2_pb2, POLICY if frame.type == "BOOKMARK" else envelope.kind).FromString(
        envelope.raw
    )
    return MessageToDict(message) | {"kind": envelope.kind}


class Watcher:
    """Watches one kind, as upstream's agents do, or all kinds in the multiplexed watch."""

    def __init__(self, model, node, kinds, protobuf, counts):
        self.node, self.kinds = node, kinds
        self.reading = asyncio.Event()  # cleared to stall
        self.position = None  # None until a snapshot is complete
        self.replica = None
        self._model, self._protobuf, self._counts = model, protobuf, counts
        self._frames = deque()
        self._task = None
        self._snapshot, self._requested = [], 0
        self._version, self._checkpoint = 0, None  # the last resourceVersion, and the position there

    def __str__(self):
        encoding = "protobuf" if self._protobuf else "JSON"
        return f"the {encoding} watcher of {'/'.join(self.kinds)} for {self.node or 'all Nodes'}"

    @property
    def connected(self):
        return self._task is not None and not self._task.done()

    @property
    def oldest_round(self):
        return self._checkpoint.round if self._checkpoint else self._requested

    async def connect(self, replica, resume):
        await self.disconnect()
        if self.kinds == KINDS:
            path, query = "/agentwatch", {"nodeName": self.node, "beats": "1"}
        else:
            path, query = RESOURCES[self.kinds[0]].path(), {"watch": "1"}
            query |= {"fieldSelector": f"nodeName={self.node}"} if self.node else {}
        if resume and self._checkpoint:
            query["resourceVersion"], self.position = self._version, self._checkpoint.copy()
        else:
            self.position, self._version, self._checkpoint = None, 0, None
            self._snapshot, self._requested = [], self._model.round
        self._counts["moves"] += self.replica not in (None, replica)
        self.replica = replica
        self.reading.set()
        self._task = asyncio.create_task(self._read(replica.direct, path, query))

    async def disconnect(self):
        task, self._task = self._task, None
        if task is not None:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task
        self._frames.clear()

    async def _read(self, client, path, query):
        resumed = "resourceVersion" in query
        try:
            async with aclosing(watch(client, path, query, protobuf=self._protobuf)) as batches:
                async for batch in batches:
                    await self.reading.wait()
                    self._frames += batch
                    self._counts["resumed watches"] += resumed and batch[0].type != "ERROR"
                    resumed = False
        except ConnectionFailed:
            self._counts["broken watches"] += 1
        except ApiError as error:
            if error.status == 410:
                self._expire()
            elif error.status not in (401, 429, 503):  # 401: a restarted replica has a new token
                raise

    def _expire(self):
        self._counts["expired versions"] += 1
        self.position = self._checkpoint = None

    def check(self):
        """Check the events received so far. Raises Violation."""
        while self._frames:
            frame = self._frames.popleft()
            try:
                if frame.type == "ERROR":
                    self._expire()
                elif frame.type != "MARKER":
                    self._check(frame.type, _decode(frame, self._protobuf))
            except Violation as violation:
                raise Violation(f"{self}: {violation}") from None

    def _check(self, event_type, body):
        if event_type != "BOOKMARK":
            value = None if event_type == "DELETED" else value_of(body["kind"], body)
            event = Event(event_type, body["kind"].removesuffix("Patch"), body["metadata"]["name"], value)
            if self.position is None:
                self._snapshot.append(event)
                return
            self.position.accept(event)
            self._counts["events"] += 1
        elif self.position is None:
            self.position = Position(self._model, self.node, self.kinds, self._snapshot, self._requested)
            self._counts["snapshots"] += 1
        if version := int(body["metadata"].get("resourceVersion") or 0):
            if version < self._version + (event_type != "BOOKMARK"):
                raise Violation(f"resourceVersion {version} follows {self._version}")
            self._version, self._checkpoint = version, self.position.copy()
