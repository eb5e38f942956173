"""A cluster of the released version with something of everything in it, whose controller and agents are
replaced while packets travel.

All of the cluster is the released version's: its API, its kubelets, its manifests and the configuration of
its processes. So what the present ones meet is what they will meet at their users'.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from agent.datapath.pipeline.client import ConjunctionIds, GroupNumbers
from agent.features.egress.marks import Marks
from agent.features.egress.ring import Ring
from client.resources import TIERS
from client.rest import RestClient
from lab import apply, bootstrap, upgrade
from lab.addressing import OUTSIDE
from lab.errors import LabError
from lab.handle import SUPERVISOR_TIMEOUT, Lab
from lab.inventory import probe_between
from lab.pods import pod
from lab.probing import Probe, Prober, Stream
from lab.supervisor.control import SupervisorGone
from tests.e2e.nativeverdicts import NativeOracle
from tests.e2e.policysets import Operation
from tests.e2e.runner import Arena
from tests.e2e.test_faults import POLICIES, policy
from tests.e2e.test_restarts import conversations, talk_policy
from tests.support import release
from tests.support.lab import command, print_logs
from tests.support.patience import stretched
from tests.support.release import Installation
from tests.support.waiting import eventually, wait_until

API = "crd.antrea.io/v1beta1"
EGRESS_IP = "172.31.0.100"
STARTED = 60.0  # seconds for a controller to be back, and heard
DENIED = 12  # pairs that are probed all the time
LEAVES = "z/a"  # with the Egress IP
CONTROLLER, AGENT = "antrea-controller", "antrea-agent"


def native(name: str, namespace: str = "", **spec: Any) -> Operation:
    kind = "NetworkPolicy" if namespace else "ClusterNetworkPolicy"
    metadata = {"name": name, **({"namespace": namespace} if namespace else {})}
    return Operation(
        "apply", namespace, name, {"apiVersion": API, "kind": kind, "metadata": metadata, "spec": spec}
    )


def pods(**labels: str) -> dict[str, Any]:
    return {"podSelector": {"matchLabels": labels}}


def of(namespace: str, **labels: str) -> dict[str, Any]:
    return {**pods(**labels), "namespaceSelector": {"matchLabels": {"ns": namespace}}}


# What decides about the nine pods.
DECIDING = [
    *POLICIES,
    talk_policy(),
    native(
        "no-guests",
        tier="securityops",
        priority=5,
        appliedTo=[of("y", pod="c")],
        ingress=[{"action": "Drop", "from": [of("x", pod="b")], "enableLogging": True}],
    ),
    native(
        "in-x",
        "x",
        priority=3.5,
        appliedTo=[pods(pod="b")],
        ingress=[{"action": "Allow", "from": [pods(pod="a")]}, {"action": "Reject", "from": [pods(pod="c")]}],
    ),
    native(
        "rest-of-z",
        tier="baseline",
        priority=1,
        appliedTo=[of("z", pod="c")],
        ingress=[{"action": "Drop", "from": [of("y")]}],
    ),
]


def document(
    kind: str, name: str, spec: dict[str, Any], version: str = API, **metadata: Any
) -> dict[str, Any]:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, **metadata}, "spec": spec}


# The other kinds. Their policies are about y/a, with which nobody may speak anyway.
OTHERS = [
    document("Tier", "season", {"priority": 120, "description": "a tier of the users'"}),
    document("ClusterGroup", "quiet", of("y", pod="a")),
    document("ClusterGroup", "quiet-and-far", {"childGroups": ["quiet"]}),
    document("Group", "quiet", pods(pod="a"), namespace="y"),
    document(
        "ClusterNetworkPolicy",
        "by-groups",
        {
            "tier": "season",
            "priority": 7,
            "appliedTo": [{"group": "quiet"}],
            "ingress": [{"action": "Drop", "from": [{"group": "quiet-and-far"}]}],
            "egress": [
                {"action": "Drop", "to": [{"fqdn": "*.example.com"}]},
                {"action": "Drop", "toServices": [{"name": "web", "namespace": "y"}]},
                {"action": "Drop", "to": [{"ipBlock": {"cidr": "198.51.100.0/24"}}]},
            ],
        },
    ),
    document(
        "NetworkPolicy",
        "by-group",
        {"priority": 9, "appliedTo": [{"group": "quiet"}], "egress": [{"action": "Reject"}]},
        namespace="y",
    ),
    document(
        "ExternalIPPool",
        "pool",
        {"ipRanges": [{"start": EGRESS_IP, "end": "172.31.0.120"}], "nodeSelector": {}},
    ),
    document("Egress", "out", {"appliedTo": of("z", pod="a"), "externalIPPool": "pool"}),
    document(
        "Service",
        "web",
        {"selector": {"tier": "back"}, "ports": [{"port": 80}], "sessionAffinity": "ClientIP"},
        "v1",
        namespace="y",
    ),
]


class Cluster:
    """``arena`` has the nine pods."""

    def __init__(self, lab: Lab, client: RestClient, arena: Arena, installation: Installation) -> None:
        self.lab = lab
        self.client = client
        self.arena = arena
        self.nodes = lab.directory.nodes()
        self.pinned_egress_ips: dict[str, str] = {}  # the Node of each Egress IP that a test adds
        self._installation = installation
        self._pods = 0
        # 0.1.0 has one rule for a cluster-scoped FQDN peer. It becomes one per Namespace, with new IDs.
        self._split_rules: set[str] = set()

    async def fill(self) -> None:
        await self.arena.prepare(self.nodes)
        for operation in DECIDING:
            await self.arena.operate(operation)
        await apply.apply_all(self.client, OTHERS)
        await eventually(self._leaves_as, equals=EGRESS_IP, timeout=30 * self.arena.patience, in_thread=True)
        assert await self.arena.disagreements([("TCP", 80)], STARTED) == []

    def _leaves_as(self) -> str:
        return self.arena.prober.probe(self.outwards(), self.arena.patience).answer.strip()

    def outwards(self) -> Probe:
        source = next(pod for pod in self.arena.pods if pod.key == LEAVES)
        assert source.netns is not None
        return Probe(source.key, source.netns, OUTSIDE[4], 80)

    # -- replacing ---------------------------------------------------------------------------------
    async def restore_manifests(self) -> None:
        """Apply the release's manifests, as a rollback does first."""
        script = "from lab import bootstrap; print(*bootstrap.MANIFESTS, sep='\\n')"
        paths = self._installation.run("python", "-Pc", script).split()
        documents = apply.read(map(Path, paths))
        await upgrade.remove_obsolete_webhooks(self.client, documents)
        await apply.apply_all(self.client, documents)

    async def upgrade_first_node(self) -> None:
        """After a rollback, upgrade the manifests, the controller and the agent of node-1."""
        await apply.apply_all(self.client, apply.read(bootstrap.MANIFESTS))
        for process in (CONTROLLER, f"node-1/{AGENT}"):
            await self.restart(process, released=False)
        await self._start_pods()
        await _wait_for_controller(self.client)

    async def restart(self, process: str, released: bool) -> None:
        home = self._installation.commands.parent if released else sys.prefix
        words = [command("antrea-lab"), "restart", "--name", self.lab.name, process, "--from", home]
        await asyncio.to_thread(subprocess.run, words, check=True)

    async def replace(self, program: str, released: bool) -> None:
        """Replace processes one by one, as a rolling update does. Then start Pods and change policies."""
        for process in [CONTROLLER] if program == CONTROLLER else [f"{node}/{AGENT}" for node in self.nodes]:
            await self.restart(process, released)
            await self._start_pods()
            pid = self.lab.process(process)["pid"]
            assert self._installation.runs(pid) == released, f"{process} is of the other version"
        await self._change_policies()
        self._split_rules |= {key.partition("/@")[0] for key in await self.numbers() if "/@" in key}

    async def _start_pods(self) -> None:
        """On each node: an agent gives a pod its network once its policies are in force."""
        self._pods += 1
        names = {f"default/late-{self._pods}-{node}": node for node in self.nodes}
        await apply.apply_all(self.client, [pod(name, node=node) for name, node in names.items()])
        await self.lab.wait_pods_ready(self.client, names, timeout=stretched(60) * self.arena.patience)

    async def _change_policies(self) -> None:
        """One that was there is changed, one is new, another one goes."""
        open_to = "b" if self._pods % 2 else "c"
        await self.arena.operate(
            policy(
                "z",
                "changing",
                podSelector={"matchLabels": {"pod": "a"}},
                policyTypes=["Ingress"],
                ingress=[{"from": [pods(pod=open_to)]}],
            )
        )
        assert await self.arena.disagreements([("TCP", 80)], STARTED) == []

    # -- what stays --------------------------------------------------------------------------------
    async def numbers(self) -> dict[str, object]:
        """What flows, connections and other machines go by. Each version finds it as the other left it."""
        found: dict[str, object] = {}
        for node in map(self.lab.directory.node, self.nodes):
            for reader, name in (
                (ConjunctionIds, "conjunction-ids"),
                (GroupNumbers, "group-numbers"),
                (Marks, "egress-marks"),
            ):
                with TemporaryDirectory() as copy:  # readers tidy up
                    known = reader(Path(shutil.copy(node.run / name, copy)))
                found |= {f"{node.name} {name} {subject}": number for subject, number in known.items()}
        for path in ("configmaps/antrea-ca", "secrets/antrea-memberlist-keys"):
            answer = await self.client.request("GET", f"/api/v1/namespaces/kube-system/{path}")
            found[path] = answer.json()["data"]
        return found

    async def settled_numbers(self) -> dict[str, object]:
        """Return ``numbers`` at a time when only its usual Node has the Egress IP.

        While that Node stalls for 0.4 s or more, the other one takes the IP and allocates a temporary mark.
        """
        found: dict[str, object] = {}

        async def marks() -> set[str]:
            nonlocal found
            found = await self.numbers()
            return {key for key in found if "egress-marks" in key}

        owners = {EGRESS_IP: Ring.of(self.nodes).owner(EGRESS_IP), **self.pinned_egress_ips}
        await eventually(marks, equals={f"{node} egress-marks {ip}" for ip, node in owners.items()})
        return found

    # -- watching ----------------------------------------------------------------------------------
    @contextlib.asynccontextmanager
    async def watched(self) -> AsyncIterator[None]:
        """Raises AssertionError if a denied packet passed meanwhile, a connection broke, a pod was seen with
        another address than its Egress IP, or what was stored has been forgotten."""
        numbers = await self.settled_numbers()
        denied = self._denied()
        leaving = self.arena.prober.stream(self.outwards(), rate=5.0, timeout=0.9 * self.arena.patience)
        with conversations(self.arena) as talking:
            yield
            spoken = await asyncio.to_thread(lambda: [(each.name, each.end()) for each in talking])
        for stream in [*denied, leaving]:
            stream.stop()
        after = await self.settled_numbers()
        changed = [key for key in numbers.keys() - self._split_rules if after.get(key) != numbers[key]]
        assert not changed, f"{changed} changed; new: {sorted(after.keys() - numbers.keys())}"
        assert [str(stream.probe) for stream in denied if stream.leaks()] == []
        assert min(len(stream.results()) for stream in denied) > 0
        assert {result.answer.strip() for result in leaving.results() if result.allowed} == {EGRESS_IP}
        for name, counted in spoken:
            if name.endswith("tcp"):
                assert counted["echoed"] == counted["sent"], f"{name} broke: {counted}"
            else:
                assert counted["echoed"] > 0.99 * counted["sent"], f"{name} lost datagrams: {counted}"

    def _denied(self) -> list[Stream]:
        """Probes for pairs that the policies deny, whatever ``_change_policies`` does."""
        cells = [
            cell
            for cell in self.arena.cells([("TCP", 80)])
            if cell.destination.key != LEAVES and not self.arena.expected(cell)
        ]
        found = []
        for cell in cells[:: len(cells) // DENIED]:
            probe = probe_between(cell.source, cell.destination, cell.port, cell.protocol, cell.family)
            assert probe is not None
            found.append(self.arena.prober.stream(probe, rate=2.0, timeout=0.9))
        return found


def _wait_until_started(lab: Lab) -> None:
    """Wait until the supervisor has started every process. Raises LabError if it gave up before that."""

    def is_started() -> bool:
        try:
            lab.call("wait", timeout=300.0)
        except LabError:
            if f"node-2/{AGENT}" not in [row["name"] for row in lab.status()["processes"]]:
                raise
        return True

    wait_until(is_started, timeout=SUPERVISOR_TIMEOUT, ignoring=SupervisorGone)


async def _wait_for_controller(client: RestClient) -> None:
    """Wait for the API groups and Tiers. The first release's `up` gives them only 30 s and 10 s."""

    async def missing() -> set[str]:
        tiers = (await client.request("GET", TIERS.path())).json()["items"]
        found = {"application", "baseline", "securityops"} - {each["metadata"]["name"] for each in tiers}
        for each in (await client.request("GET", "/apis/apiregistration.k8s.io/v1/apiservices")).json()[
            "items"
        ]:
            conditions = each.get("status", {}).get("conditions") or [{}]
            if "service" in each["spec"] and conditions[0].get("status") != "True":
                found.add(each["metadata"]["name"])
        return found

    await eventually(missing, equals=set(), timeout=STARTED)


@contextlib.asynccontextmanager
async def released_cluster(
    directory: Path, commit: str = release.FIRST, *options: str
) -> AsyncIterator[Cluster]:
    """Yield a cluster of two Nodes, which a release started with these options of `antrea-lab up`."""
    installation = Installation(directory, release.source(commit))
    lab = Lab(f"upgrade-{secrets.token_hex(2)}")
    failed = True
    try:
        words = ["up", "--name", lab.name, "--nodes", "2", *options]
        try:
            await asyncio.to_thread(installation.run, "antrea-lab", *words, timeout=600.0)
        except subprocess.CalledProcessError:
            # On a busy machine the released command times out, but the lab continues to start.
            await asyncio.to_thread(_wait_until_started, lab)
        async with lab.client() as client:
            await _wait_for_controller(client)
            with Prober(lab.directory.probe_ports) as prober:
                cluster = Cluster(
                    lab, client, Arena(lab, client, prober, [4], oracle=NativeOracle()), installation
                )
                await cluster.fill()
                yield cluster
        failed = False
    finally:
        if lab.directory.exists:
            if failed:
                print_logs(lab)
            lab.down()
