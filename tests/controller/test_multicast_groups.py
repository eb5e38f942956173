"""MulticastGroups combine the Nodes' latest reports, on every replica."""

from __future__ import annotations

import msgspec
import pytest

from apiserver.errors import StatusError
from controller.core.replicas.replication import ReportReplicator
from controller.features.statistics.multicast import LIFETIME, MulticastGroups

A, B = ({"namespace": "default", "name": name} for name in "ab")


async def test_reports_are_merged_replicated_replaced_and_expired() -> None:
    now = 0.0
    first, second = (MulticastGroups(ReportReplicator(), lambda: now) for _ in range(2))
    await first.report("node-1", [{"group": "239.1.1.1", "pods": [A]}])
    await second.report("node-2", [{"group": "239.1.1.1", "pods": [B]}])
    (key,) = first.keys()
    entry = msgspec.json.decode(msgspec.json.encode(first.word(key)))
    assert [second.learn(key, *entry) for _ in range(2)] == [True, False]
    assert await second.objects() == [
        {"metadata": {"name": "239.1.1.1"}, "group": "239.1.1.1", "pods": [A, B]}
    ]
    assert await second.objects("239.1.1.2") == []
    await second.report("node-2", None)
    assert (await second.objects("239.1.1.1"))[0]["pods"] == [A]
    now += LIFETIME + 1
    assert await second.objects() == []


@pytest.mark.parametrize("group", ["10.0.0.1", "a/b", 5])
async def test_an_invalid_group_is_rejected(group: object) -> None:
    with pytest.raises(StatusError, match="multicast: "):
        await MulticastGroups(ReportReplicator()).report("node-1", [{"group": group}])
