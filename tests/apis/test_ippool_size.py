"""An IPPool's allocations must fit into one object in etcd."""

from __future__ import annotations

import msgspec
import pytest

from apis.antrea.ippools import Allocations, IPPool, PodOwner, PoolExhausted, StatefulSetOwner
from tests.support.ippools import ip_pool

ETCD_LIMIT = 1536 * 1024
NAMESPACE, NODE = "payments-production", "ip-10-120-130-140.eu-central-1.compute.internal"


def empty_pool(annotation: str = "") -> Allocations:
    document = ip_pool("large", "10.100.100.2", 8000, "10.100.0.1/16")
    document["metadata"]["annotations"] = {"note": annotation}
    return Allocations(msgspec.convert(document, IPPool))


def sandbox(name: str) -> PodOwner:
    return PodOwner(NAMESPACE, name, "f" * 64, "", NODE)


def fill(pool: Allocations, name: str) -> None:
    count = 1
    while count:
        pool.check_access(NAMESPACE, 1)
        for number in pool.find_free(count):
            pool.assign(number, sandbox(name), None)
        count = (pool.available + 3) // 4


def stored_size(pool: Allocations) -> int:
    return len(msgspec.json.encode(msgspec.structs.replace(pool.pool, status=pool.status())))


@pytest.mark.parametrize(("name_length", "annotation_length"), [(30, 0), (253, 0), (30, 250_000)])
def test_a_pool_is_exhausted_before_etcd_rejects_it(name_length: int, annotation_length: int) -> None:
    pool = empty_pool("a" * annotation_length)
    fill(pool, "p" * name_length)
    assert 0.95 * ETCD_LIMIT < stored_size(pool) < ETCD_LIMIT
    with pytest.raises(PoolExhausted, match=r"size limit .* add another pool"):
        pool.check_access(NAMESPACE, 1)


def test_a_full_pool_has_room_for_its_released_addresses() -> None:
    prefix = "fd00" + ":ffff" * 6
    pool = Allocations(msgspec.convert(ip_pool("large", f"{prefix}:1000", 8000, f"{prefix}:1/64"), IPPool))
    for number in pool.find_free(2000):
        pool.assign(number, sandbox("gone"), None)
        pool.assign(number, None, None)
    fill(pool, "p" * 253)
    assert stored_size(pool) < ETCD_LIMIT - 20_000, "labels and managedFields need room too"


@pytest.mark.parametrize("replicas", [1, 2000])
def test_reserved_replicas_can_start_in_a_full_pool(replicas: int) -> None:
    pool = empty_pool()
    reserved = {
        n: StatefulSetOwner(NAMESPACE, "db", index) for index, n in enumerate(pool.find_free(replicas))
    }
    for number, replica in reserved.items():
        pool.preallocate(number, replica)
    fill(pool, "p" * 253)
    for number, replica in reserved.items():
        pool.assign(number, sandbox(f"db-{replica.index}"), replica)
    pool.check_access(NAMESPACE, 0)
    assert stored_size(pool) < ETCD_LIMIT


def test_a_stateful_set_whose_pods_cannot_fit_gets_no_reservations() -> None:
    with pytest.raises(PoolExhausted, match="size limit"):
        empty_pool().check_access(NAMESPACE, 5000, StatefulSetOwner(NAMESPACE, "db"))
