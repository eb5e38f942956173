"""Reviews show the holds of a Pod whose address kubelet has not reported yet."""

from __future__ import annotations

import json
from contextlib import closing

import pytest
import pytest_asyncio
from msgspec.structs import replace

from apis.announcements import Announcement, pod_addresses
from client.endpoint import Endpoint
from client.rest import RestClient
from controller.core.pods import holds
from controller.core.status.realization import Realization
from controller.features.reachability.enforcement import Enforcement
from controller.features.reachability.reviews import Reviews
from tests.antctl.server import FixedServer

JOB = "10.0.1.5"


@pytest_asyncio.fixture
async def review(replica):
    """Return a function that asks about two Pods or addresses, optionally as a user of one Namespace."""

    def end(word):
        namespace, _, name = word.rpartition("/")
        return {"ip": word} if "." in word else {"pod": {"namespace": namespace or "default", "name": name}}

    async def ask(source, destination, team="", **traffic):
        body = {"spec": {"source": end(source), "destination": end(destination), **traffic}}
        return (await (reviews.create_local if team else reviews.create)(None, team, body))["status"]

    with closing(FixedServer(lambda *_: (200, b"{}"))) as server:
        kube, enforcement = RestClient(Endpoint(server.url)), Enforcement(replica.stores, Realization())
        reviews = Reviews(replica.graph, replica.pump.ask, enforcement, kube, claims=replica.claims)
        yield ask
        await kube.close()


async def start_held(replica, **changes):
    claim = await replica.put("job", "n1", JOB)
    replica.progress.held.put("n1", (replace(claim, held=True, **changes),))


@pytest.mark.parametrize(
    ("source", "destination", "traffic", "side", "verdict"),
    [
        ("job", "vault", {"port": 22}, "egress", "Denied"),
        (JOB, "10.0.2.2", {"port": 22}, "egress", "Denied"),
        ("job", "vault", {}, "egress", "Unknown"),
        ("job", "vault", {"port": 23}, "egress", "Allowed"),
        ("job", "vault", {"port": 22, "protocol": "UDP"}, "egress", "Allowed"),
        ("job", "vault", {"protocol": "ICMP"}, "egress", "Allowed"),
        ("job", "db", {"port": 22}, "egress", "Allowed"),
        ("job", "192.0.2.2", {"port": 30080}, "egress", "Denied"),
        ("job", "192.0.2.3", {"port": 30080}, "egress", "Allowed"),
        ("db", "job", {"port": 22}, "ingress", "Denied"),
        ("db", "job", {"protocol": "ICMP"}, "ingress", "Denied"),
        ("vault", "job", {"port": 22}, "ingress", "Allowed"),
    ],
)
async def test_a_hold_denies_only_what_it_covers(
    replica, review, source, destination, traffic, side, verdict
):
    await replica.rule("vault", "Drop", "job", ports=[{"port": 22}])
    await replica.rule("db", "Drop", "job", "egress")
    await start_held(replica)
    answer = (await review(source, destination, **traffic))[side]
    assert answer["verdict"] == verdict
    assert ("the agent of Node n2" in answer["reason"]) == (verdict != "Allowed")


async def test_a_coarse_hold_covers_the_pod_cidr(replica, review, monkeypatch):
    monkeypatch.setattr(holds, "MAX_PRECISE_NODES", 0)
    await replica.rule("vault", "Drop", "job")
    await start_held(replica)
    assert (await review("job", "web", port=80))["verdict"] == "Denied"


async def test_the_verdict_is_unknown_until_the_agent_has_removed_its_holds(replica, review):
    await replica.rule("vault", "Pass", "job")
    await start_held(replica)
    await replica.acknowledge("n2")
    assert (await review("job", "vault", port=80))["verdict"] == "Unknown"
    replica.progress.held.put("n1", ())
    assert (await review("job", "vault", port=80))["verdict"] == "Allowed"


async def test_a_failed_announcement_is_not_blamed_on_the_other_node(replica, review):
    await replica.rule("vault", "Pass", "job")
    await start_held(replica, version=0)
    assert "could not announce" in (await review("job", "vault", port=80))["egress"]["reason"]


async def test_a_team_learns_neither_the_pods_nor_the_nodes_of_others(replica, review):
    await replica.event("namespaces", "bank")
    await replica.put("secret", "n2", reported="10.0.2.9", run="vault", home="bank")
    await replica.rule("vault", "Pass", "job")
    await start_held(replica)
    assert "Node n2" in (await review("job", "vault", "default", port=80))["egress"]["reason"]
    for team, source, destination, hidden in (
        ("default", "job", "10.0.2.9", "secret"),
        ("bank", JOB, "bank/secret", "job"),
    ):
        status = await review(source, destination, team, port=80)
        assert status["egress"]["reason"].startswith("a hold drops it")
        assert hidden not in json.dumps(status)
        assert "another Node" in status["egress"]["reason"]

    await replica.event(
        "networkpolicies",
        "closed",
        metadata={"namespace": "bank"},
        spec={"podSelector": {}, "policyTypes": ["Ingress"]},
    )
    missing = await review("job", "bank/missing", "default", port=80)
    assert await review("job", "bank/secret", "default", port=80) == missing


def test_the_announced_address_of_a_pod_counts_until_kubelet_reports_one():
    status = {"conditions": [{"type": "Ready", "status": "False"}, Announcement((JOB,)).condition()]}
    assert pod_addresses({"status": status}) == (JOB,)
    assert pod_addresses({"status": status | {"podIPs": [{"ip": "10.0.1.6"}]}}) == ("10.0.1.6",)
    assert pod_addresses({}) == ()
