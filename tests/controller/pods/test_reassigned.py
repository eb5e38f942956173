"""A checkpoint lists the addresses that Pods have taken or released."""

from __future__ import annotations

import msgspec
import pytest

from apis.addresses import from_bytes
from apis.controlplane.holds import CHECKPOINT, Checkpoint
from apis.envelope import ProtobufWatchDecoder
from apiserver.storage.selection import Selection
from apiserver.watch.watcher import Watcher

A, B, C = "10.0.1.5", "10.0.1.6", "10.0.1.7"


def listed(frame):
    (event,) = ProtobufWatchDecoder(1 << 20).feed(frame)
    addresses = msgspec.json.decode(event.object, type=Checkpoint).reassigned
    return None if addresses is None else sorted(str(from_bytes(each)) for each in addresses)


async def watch(replica, peer="job"):
    """Give n2 a rule with this peer. Return a function that takes the lists which n2 has been sent."""
    await replica.rule("vault", "Allow", peer)
    watcher = Watcher(Selection(node="n2"), markers=True, checkpoints=True)
    replica.stores.watch(["addressgroups"], watcher.selection, None, watcher)
    return lambda: [listed(what) for kind, what in iter(watcher.take, None) if kind == CHECKPOINT]


async def test_an_address_is_listed_when_it_is_taken_and_released_but_not_for_labels(replica):
    sent = await watch(replica)
    await replica.put("job", "n1", f"{A} fd00::5")
    assert sent() == [[A, "fd00::5"]]
    assert listed(replica.checkpoints.of("n2")) == [], "a later checkpoint does not repeat them"
    for run in ("other", "job"):
        await replica.put("job", "n1", f"{A} fd00::5", reported=f"{A} fd00::5", run=run)
        assert sent() == [[]]
    await replica.delete("job")
    assert sent() == []
    await replica.acknowledge("n1")
    assert sent() == [[A, "fd00::5"]]


async def test_a_successor_with_the_same_name_and_address_is_a_new_owner(replica):
    sent = await watch(replica)
    await replica.put("job", "n1", reported=A)
    metadata = {"namespace": "default", "uid": "successor"}
    await replica.event(
        "pods", "job", metadata=metadata, spec={"nodeName": "n1"}, status={"podIPs": [{"ip": A}]}
    )
    assert sent() == [[A], [A]]


async def test_a_new_pod_is_listed_when_its_namespace_arrives(replica):
    sent = await watch(replica, [{"namespaceSelector": {"matchLabels": {"team": "b"}}}])
    await replica.put("job", "n1", A, home="new")
    await replica.event("namespaces", "new", metadata={"labels": {"team": "b"}})
    assert sent()[-1] == [A]


@pytest.fixture
def two_at_most(monkeypatch):
    monkeypatch.setattr("controller.core.pods.reassigned.MAX_REASSIGNED", 2)


async def test_a_resumed_watch_gets_the_addresses_that_it_missed_unless_they_are_too_many(
    replica, two_at_most
):
    await watch(replica)
    versions = [replica.stores.version]
    for ip in (A, B, C):
        await replica.put(ip, "n1", ip, run="job")
        versions.append(replica.stores.version)
    assert [listed(replica.checkpoints.of("n2", each)) for each in versions] == [None, [B, C], [C], []]


async def test_a_batch_with_too_many_addresses_says_that_they_are_unknown(replica, two_at_most):
    sent = await watch(replica)
    replica.settles = False
    for ip in (A, B, C):
        await replica.put(ip, "n1", ip, run="job")
    await replica.settle()
    assert sent() == [None]
