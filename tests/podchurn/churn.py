"""Replace the Pods of one Node during each of several outages, in a seeded order.

Between outages, a Node runs two servers, a client and a job. With a Pod CIDR of five addresses, the first new
Pod gets the free one, and every later Pod gets that of the Pod that has just ended.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import random
import time
from collections import Counter
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial

from apis.controlplane.holds import longest_wait
from client.errors import ApiError
from client.resources import CLUSTER_POLICIES, EVENTS, PODS
from client.rest import MERGE_PATCH
from lab.apply import Applier
from lab.nodes import netns
from tests.podchurn import policies
from tests.podchurn.mesh import Mesh, Pod
from tests.podchurn.policies import BLUE, CLIENT, GREEN, JOB, NAMESPACE, SERVER, STRANGER
from tests.support.waiting import eventually

SMALL_POD_CIDRS = "nodeIPAM: {nodeCIDRMaskSizeIPv4: 29}"  # for antrea-controller.conf, with the gate NodeIPAM
TIMEOUT = 120.0

# "Home" is the Node whose Pods change, and "far" the other one.
HOME, FAR, KUBELET, CONTROLLERS = "{home}/antrea-agent", "{far}/antrea-agent", "{home}/kubelet", "controllers"


@dataclass(frozen=True)
class Outage:
    stopped: tuple[str, ...] = ()
    paused: tuple[str, ...] = ()
    restarted: tuple[str, ...] = ()  # after an old client has ended, and again when the new Pods run
    killed: tuple[str, ...] = ()  # one of them at a random moment of each Pod's start
    slow: tuple[str, ...] = ()  # paused for a part of the wait for other Nodes
    unplugged: bool = False  # the old client loses its veth, but its status keeps the address

    @property
    def is_healthy(self):
        return not (self.stopped or self.paused or self.restarted or self.killed)


OUTAGES = {
    "a slow agent": Outage(slow=(FAR,)),
    "a hung agent": Outage(paused=(FAR,)),
    "no agent": Outage(stopped=(FAR,)),
    "no agent, and the other restarts": Outage(stopped=(FAR,), restarted=(HOME,)),
    "no agent, and the controller restarts": Outage(stopped=(FAR,), restarted=(CONTROLLERS,)),
    "no controller": Outage(stopped=(CONTROLLERS,)),
    "ended Pods run on": Outage(paused=(KUBELET,)),
    "ended Pods run on without their agent": Outage(paused=(KUBELET,), stopped=(HOME,)),
    "a Pod runs on without its address": Outage(unplugged=True, restarted=(HOME,)),
    "kills": Outage(killed=(HOME, FAR, CONTROLLERS)),
}


class Churn:
    def __init__(self, lab, client, mesh, seed):
        self._lab, self._client, self._mesh = lab, client, mesh
        self._random = random.Random(seed)
        self._numbers = itertools.count(1)
        self._live: list[Pod] = []
        self._to_delete: list[Pod] = []  # after the outage
        self._first_connections = []  # of the Pods that started in a healthy cluster
        self._outage = Outage()
        self._home = self._far = ""

    async def prepare(self):
        applier = Applier(self._client)
        for manifest in policies.MANIFESTS:
            await self._until(partial(applier.apply, manifest), "the webhook answers", ignoring=ApiError)
        for node in self._lab.directory.nodes():
            for role in (SERVER, SERVER, CLIENT, JOB):
                await self._create(node, role)

        async def phases():
            listed = json.loads(await self._client.get(CLUSTER_POLICIES.path()))["items"]
            return {(each.get("status") or {}).get("phase") for each in listed}

        await self._recover()
        await self._until(phases, "the policies are realized", equals={"Realized"})
        self._mesh.leaks.clear()

    async def run(self, name):
        """Replace a Node's Pods during an outage. Return a sentence for each violation."""
        self._home, self._far = self._random.sample(self._lab.directory.nodes(), 2)
        outage = self._outage = OUTAGES[name]
        old = {each.role: each for each in self._live if each.node == self._home}
        await self._each(self._lab.stop_process, outage.stopped)
        await self._signal("SIGSTOP", outage.paused)
        try:
            await self._start(JOB)
            await (self._unplug if outage.unplugged else self._end)(old[CLIENT])
            await self._restart(outage.restarted)
            strangers = [await self._start(STRANGER)]
            strangers.append(await self._start(STRANGER, await self._end(old[JOB])))
            await self._start(SERVER, await self._end(old[SERVER]))
            await self._relabel()
            await self._restart(outage.restarted)
            await self._observe(25)
            async with self._reconnecting(outage.stopped if HOME in outage.stopped else ()):
                await self._each(self._lab.start_process, outage.stopped)
        finally:
            await self._signal("SIGCONT", outage.paused)
        self._outage = Outage()
        await self._recover()
        for each in strangers:
            await self._end(each)
        # The cluster is healthy again once the far Node admits a new client, and its agent acknowledges.
        witness = await self._create(self._home, CLIENT)
        await self._recover()
        await self._until(partial(self._is_synced, self._far), "the far agent has removed its stale flows")
        await self._relabel()
        await self._end(witness)
        self._outage = Outage(slow=outage.slow)
        await self._start(CLIENT)
        await self._recover()
        return [f"{name}: {each}" for each in self._violations()]

    def _violations(self):
        leaks, self._mesh.leaks = Counter(self._mesh.leaks), []
        firsts, self._first_connections = self._first_connections, []
        return [
            *(f"{count} denied datagrams passed from {path}" for path, count in leaks.items()),
            *(
                f"the first connection was lost from {path}"
                for path in firsts
                if path in self._mesh.first_lost
            ),
        ]

    # --- Pods ---

    async def _create(self, node, role, name=None):
        manifest = policies.pod(name or f"pod-{next(self._numbers)}", node, role)
        created = json.loads(await self._client.create(PODS.path(namespace=NAMESPACE), manifest))["metadata"]
        pod = self._mesh.pods[created["uid"]] = Pod(created["uid"], created["name"], node, role)
        self._live.append(pod)
        return pod

    async def _start(self, role, name=None):
        """Create a Pod on the home Node, and wait until it has a network or cannot get one."""
        outage, began = self._outage, time.monotonic()
        await self._signal("SIGSTOP", outage.slow)
        pod = await self._create(self._home, role, name)
        if outage.slow:
            await asyncio.sleep(longest_wait(0) / 2)
            await self._signal("SIGCONT", outage.slow)
        if outage.killed:
            await asyncio.sleep(self._random.uniform(0, 0.3))
            await self._signal("SIGKILL", [self._random.choice(outage.killed)], any_replica=True)
        if KUBELET not in outage.paused:
            await self._until(partial(self._is_decided, pod), f"{pod} starts or waits")
        await self._observe(3)
        # An agent that a busy machine delays for longer than the wait is not healthy.
        if outage.is_healthy and self._mesh.sandboxes[pod].since - began < longest_wait(0):
            self._first_connections += [each for each in self._mesh.paths() if pod in each and each.allowed]
        return pod

    async def _is_decided(self, pod):
        if pod in self._mesh.sandboxes or CONTROLLERS not in self._outage.stopped:
            return pod in self._mesh.sandboxes
        events = json.loads(await self._client.get(EVENTS.path(namespace=NAMESPACE)))["items"]
        return any(
            each["involvedObject"]["uid"] == pod.uid and "waits for antrea-controller" in each["message"]
            for each in events
        )

    async def _end(self, pod):
        """End a Pod in one of three ways. Return its name if a successor should take it."""
        runs_on, path = KUBELET in self._outage.paused, PODS.path(pod.name, NAMESPACE)
        how = self._random.choice(["force", "fail", *([] if runs_on else ["delete"])])
        self._live.remove(pod)
        if how == "fail":
            await self._client.patch(f"{path}/status", {"status": {"phase": "Failed"}}, MERGE_PATCH)
            self._to_delete.append(pod)
        else:
            await self._delete(pod, 0 if how == "force" else 30)
        if not runs_on:
            await self._until(lambda: pod not in self._mesh.sandboxes, f"{pod} ends")
        return pod.name if how == "force" and self._random.random() < 0.5 else None

    async def _unplug(self, pod):
        """Delete the Pod's veth pair. Another device takes its name, so that the agent cannot recreate it."""
        steps = ("set eth0 down", "set eth0 name old", "add eth0 type bridge", "delete old")
        await netns.batch(self._mesh.sandboxes[pod].netns, "".join(f"link {step}\n" for step in steps))
        self._live.remove(pod)
        self._to_delete.append(pod)

    async def _delete(self, pod, seconds):
        options = {"kind": "DeleteOptions", "apiVersion": "v1", "gracePeriodSeconds": seconds}
        with suppress(ApiError):  # kubelet deletes it too
            await self._client.delete(PODS.path(pod.name, NAMESPACE), options)

    async def _relabel(self):
        """Move one Pod of each role on each Node to the other policies and groups, and back."""
        pods = list({(each.node, each.role): each for each in self._live}.values())
        for colour in (GREEN, BLUE):
            for pod in self._random.sample(pods, len(pods)):
                labels = {"metadata": {"labels": {"colour": colour}}}
                await self._client.patch(PODS.path(pod.name, NAMESPACE), labels, MERGE_PATCH)
            await self._observe(6)

    # --- processes ---

    def _processes(self, names):
        for name in names:
            if name == CONTROLLERS:
                yield from self._lab.controllers()
            else:
                yield name.format(home=self._home, far=self._far)

    async def _each(self, action, names):
        await asyncio.gather(*(asyncio.to_thread(action, each) for each in self._processes(names)))

    async def _signal(self, signal, names, any_replica=False):
        if any_replica:
            names = [self._random.choice(list(self._processes(names)))]
        await self._each(lambda process: self._lab.kill(process, signal), names)

    async def _restart(self, names):
        async with self._reconnecting(names):
            await self._signal("SIGKILL", names)

    @asynccontextmanager
    async def _reconnecting(self, names):
        """After these processes have started, wait until the home agent has the controller's state again."""
        log = self._lab.directory.node(self._home).log / "antrea-agent.log"
        size = log.stat().st_size
        yield
        signs = [b"Connected to the controller", *([b"All features are synced"] if HOME in names else [])]
        if names:
            await self._until(lambda: all(each in log.read_bytes()[size:] for each in signs), "it reconnects")

    def _is_synced(self, node):
        log = (self._lab.directory.node(node).log / "antrea-agent.log").read_bytes()
        return log.rfind(b"All features are synced") > log.rfind(b"runtime.command: antrea-agent")

    # --- waiting ---

    async def _until(self, probe, what="", **options):
        await eventually(lambda: self._mesh.check() or probe(), what, timeout=TIMEOUT, **options)

    async def _observe(self, rounds):
        end = self._mesh.rounds + rounds
        await self._until(lambda: self._mesh.rounds >= end, "the mesh runs")

    async def _recover(self):
        """Wait until exactly the live Pods run, and every allowed path works."""
        mesh = self._mesh
        while self._to_delete:
            await self._delete(self._to_delete.pop(), 0)
        await self._until(
            lambda: [str(each) for each in set(mesh.sandboxes) ^ set(self._live)],
            "only the live Pods run",
            equals=[],
        )
        mesh.awaited = {each for each in mesh.paths() if each.allowed}
        await self._until(lambda: [str(each) for each in list(mesh.awaited)], "allowed paths work", equals=[])


async def violations(lab, seed, outages):
    """Run the outages in a seeded order, and return a sentence for each violation of the guarantee."""
    async with lab.client() as client:
        with Mesh(lab).running() as mesh:
            churn = Churn(lab, client, mesh, seed)
            await churn.prepare()
            order = random.Random(seed).sample(list(outages), len(outages))
            return [each for name in order for each in await churn.run(name)]
