"""The agent reports the addresses that may have a new owner, once the rules for that owner are committed."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

import pytest

from agent.core.policies.controller import PolicyController
from agent.core.policies.objects import Kind
from agent.core.policies.stream import WatchStream
from agent.core.policies.watch import GROUP_PATH
from apis.addresses import to_bytes
from apis.controlplane.holds import Checkpoint
from client.errors import ConnectionFailed
from client.resources import PODS
from runtime.tasks import Supervisor
from tests.agent.policies import support
from tests.agent.policies.support import Datapath, added, bookmark, frame, group_message, patch_message
from tests.agent.policies.test_fairness import no_controller
from tests.controller import control_plane
from tests.controller.objects import allow_from, pod, policy
from tests.support.waiting import eventually

A, B, C, D = (f"10.0.1.{number}" for number in range(1, 5))


class Agent:
    """Runs the Pod default/db. ``reports`` has each report with the peers that were allowed by then."""

    def __init__(self, directory, connect=no_controller):
        self.datapath, self.reports = Datapath(), []
        self.controller = PolicyController(
            node="n",
            directory=directory,
            connect=connect,
            flows=self.datapath,
            commit=self.datapath.commit,
            interfaces=support.store_of(support.pod_interface("default", "db", 1, "10.0.0.1")),
            families=frozenset({4}),
        )
        self.controller.reassignment_listeners.append(
            lambda addresses: self.reports.append((set(map(str, addresses)), self.allowed()))
        )

    def allowed(self):
        return {str(ip) for rule in self.datapath.committed.values() if rule.action for ip in rule.sources}

    async def reported_until(self, *allowed):
        """Wait for a round that allows these peers. Return the addresses reported since the last call."""
        await eventually(self.allowed, equals=set(allowed))
        rounds = self.controller.rounds
        self.controller.reconsider()
        await eventually(lambda: self.controller.rounds > rounds)
        reports, self.reports = self.reports, []
        return set().union(*(addresses for addresses, _ in reports))

    async def receive(self, *frames, resumed=True):
        await self.controller.apply(WatchStream(Kind, "1" if resumed else None).feed(b"".join(frames)))

    async def receive_snapshot(self, **groups):
        """The policy allows the members of these groups."""
        targets = group_message(Kind.APPLIED_TO_GROUP, "db", [{"pod": ("default", "db")}])
        rules = support.policy_message("p", [{"direction": "In", "groups": list(groups)}], ["db"])
        await self.receive(
            *(group(name, **pods) for name, pods in groups.items()),
            added(Kind.APPLIED_TO_GROUP, targets),
            added(Kind.NETWORK_POLICY, rules),
            checkpoint(),
            bookmark("1"),
            resumed=False,
        )

    @asynccontextmanager
    async def running(self, watch=False):
        supervisor = Supervisor()
        await self.controller.restore()
        if watch:
            supervisor.start("watch", self.controller.watcher.run)
        self.controller.start_reconciling(supervisor)
        try:
            yield self
        finally:
            await supervisor.close()
            self.controller.disk.close()


def members(**pods):
    return [{"pod": ("default", name), "ips": [ip]} for name, ip in pods.items()]


def group(name, **pods):
    return added(Kind.ADDRESS_GROUP, group_message(Kind.ADDRESS_GROUP, name, members(**pods)))


def patch(joined=(), left=()):
    message = patch_message("web", members(**dict(joined)), members(**dict(left)))
    return frame("MODIFIED", "AddressGroupPatch", message)


def checkpoint(*reassigned):
    return Checkpoint(reassigned=tuple(map(to_bytes, reassigned))).frame()


@pytest.mark.parametrize(
    ("frames", "expected"),
    [
        pytest.param([patch({"c": C}, {"a": A}), checkpoint()], set(), id="labels change"),
        pytest.param([patch({"c": C}, {"a": A}), checkpoint(A, C)], {A, C}, id="Pods end and start"),
        pytest.param([patch({"c": C}, {"a": A}), checkpoint(C, B, D)], {C}, id="both, and unrelated Pods"),
        pytest.param([group("web", b=B, c=C), checkpoint(A)], {A}, id="the group is replaced"),
        pytest.param(
            [patch({"c": C}), checkpoint(A, C), patch(left={"a": A}), checkpoint()], {C}, id="two batches"
        ),
        pytest.param([patch({"c": C}, {"a": A}), Checkpoint().frame()], {A, C}, id="the cause is unknown"),
        pytest.param([patch({"c": C}, {"a": A})], {A, C}, id="an older controller"),
    ],
)
async def test_an_address_that_joins_or_leaves_is_reported_unless_it_keeps_its_owner(
    tmp_path, frames, expected
):
    async with Agent(tmp_path).running() as agent:
        await agent.receive_snapshot(web={"a": A, "b": B})
        assert await agent.reported_until(A, B) == set()
        await agent.receive(*frames)
        assert await agent.reported_until(B, C) == expected


@pytest.mark.parametrize(
    ("groups", "expected"),
    [
        pytest.param({"web": {"a": A, "b": B}}, set(), id="no difference"),
        pytest.param({"web": {"b": B, "c": C}}, {A, C}, id="other members"),
        pytest.param({"web": {"successor": A, "b": B}}, {A}, id="another owner"),
        pytest.param({"other": {"b": B, "c": C}}, set(), id="another policy"),
        pytest.param({"other": {"successor": A, "b": B}}, {A}, id="another policy and owner"),
    ],
)
async def test_a_snapshot_is_compared_with_the_state_on_disk(tmp_path, groups, expected):
    async with Agent(tmp_path).running() as agent:
        await agent.receive_snapshot(web={"a": A, "b": B})
    async with Agent(tmp_path).running() as agent:
        assert await agent.reported_until(A, B) == set()
        await agent.receive_snapshot(**groups)
        assert (
            await agent.reported_until(*(ip for pods in groups.values() for ip in pods.values())) == expected
        )


async def test_the_report_waits_for_a_successful_commit(tmp_path):
    async with Agent(tmp_path).running() as agent:
        await agent.receive_snapshot(web={"a": A, "b": B})
        await agent.reported_until(A, B)
        agent.datapath.fail_next = 1
        await agent.receive(patch(left={"a": A}), checkpoint(A))
        await eventually(lambda: agent.reports, equals=[({A}, {B})])


class Link:
    """A connection to a controller that the test can cut."""

    def __init__(self, client):
        self._client, self.up = client, asyncio.Event()
        self.up.set()

    async def connect(self):
        await self.up.wait()
        return self

    @asynccontextmanager
    async def stream(self, path, **options):
        async def until_cut(chunks):
            async for chunk in chunks:
                if not self.up.is_set():
                    raise ConnectionFailed("the link is cut")
                yield chunk

        async with self._client.stream(path, **options) as chunks:
            yield until_cut(chunks)


@pytest.mark.daemons
async def test_a_controller_distinguishes_labels_from_owners_also_for_a_resumed_watch(tmp_path):
    async with control_plane.running(tmp_path) as plane:

        async def start(name, ip, app="web", node="elsewhere"):
            document = pod("default", name, node, ip, app=app)
            await plane.create(document)
            await plane.kube.patch(PODS.path(name, "default", "status"), {"status": document["status"]})

        async def relabel(name, app):
            await plane.kube.patch(PODS.path(name, "default"), {"metadata": {"labels": {"app": app}}})

        async def delete(name):
            await plane.kube.delete(PODS.path(name, "default"), {"gracePeriodSeconds": 0})

        async def published():
            (only,) = (await plane.json(f"{GROUP_PATH}/addressgroups", plane.direct))["items"]
            return {member["pod"]["name"] for member in only["groupMembers"]}

        await start("db", "10.0.0.1", "db", "n")
        await start("a", A)
        await plane.create(
            policy("default", "db", {"matchLabels": {"app": "db"}}, ingress=[allow_from(app="web")])
        )
        link = Link(plane.direct)
        async with Agent(tmp_path / "agent", link.connect).running(watch=True) as agent:
            await agent.reported_until(A)
            await start("b", B)
            await start("c", C)
            assert await agent.reported_until(A, B, C) == {B, C}
            await relabel("b", "other")
            assert await agent.reported_until(A, C) == set()
            await delete("a")
            assert await agent.reported_until(C) == {A}

            link.up.clear()
            await relabel("b", "web")
            await delete("c")
            await start("d", D)
            await eventually(published, equals={"b", "d"})
            await eventually(lambda: not agent.controller.connected)
            link.up.set()
            assert await agent.reported_until(B, D) == {C, D}
            assert agent.controller.watcher.snapshots == 1
