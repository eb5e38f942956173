"""Pods that wait for an address at the same time share a job, but not its errors."""

from __future__ import annotations

import asyncio
from ipaddress import ip_address, ip_network
from pathlib import Path
from unittest import mock

from agent.core.cni.allocations import AllocationQueue
from agent.core.cni.ipam import HostLocalIPAM, NoFreeAddress, Owner

CIDR = ip_network("10.77.1.0/29")  # for five Pods


def allocating(queue: AllocationQueue, count: int) -> list[asyncio.Task]:
    return [asyncio.create_task(queue.allocate(Owner(f"c{number}", "eth0"))) for number in range(count)]


async def test_only_pods_beyond_the_last_address_fail(tmp_path: Path) -> None:
    ipam = HostLocalIPAM(tmp_path, [CIDR])
    with mock.patch.object(ipam, "allocate_each", wraps=ipam.allocate_each) as job:
        outcomes = await asyncio.gather(*allocating(AllocationQueue(ipam, tuple), 7), return_exceptions=True)
    assert outcomes[:5] == [(CIDR[number],) for number in range(2, 7)]
    assert [type(each) for each in outcomes[5:]] == [NoFreeAddress] * 2
    assert job.call_count == 2  # the first Pod does not wait for the others


async def test_cancelled_pod_does_not_cancel_the_others(tmp_path: Path) -> None:
    ipam = HostLocalIPAM(tmp_path, [CIDR])
    first, leader, *others = allocating(AllocationQueue(ipam, tuple), 4)
    await first  # the second job has begun
    leader.cancel()
    assert await asyncio.gather(*others) == [ipam.addresses("c2"), ipam.addresses("c3")]
    assert leader.cancelled()
    assert len({owner.container_id for owner in ipam.reservations.values()}) == len(ipam.reservations)


async def test_preferred_addresses_come_first(tmp_path: Path) -> None:
    ipam = HostLocalIPAM(tmp_path, [CIDR])
    (released,) = ipam.allocate("earlier")
    ipam.release("earlier")
    outcomes = await asyncio.gather(*allocating(AllocationQueue(ipam, lambda: [str(released)]), 2))
    assert outcomes == [(released,), (ip_address("10.77.1.3"),)]


async def test_unusable_directory_fails_every_pod(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    queue = AllocationQueue(HostLocalIPAM(tmp_path / "file", [CIDR]), tuple)
    outcomes = await asyncio.gather(*allocating(queue, 3), return_exceptions=True)
    assert [type(each) for each in outcomes] == [FileExistsError] * 3
