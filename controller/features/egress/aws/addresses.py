"""Move addresses between network interfaces, without touching an address that others assigned."""

from __future__ import annotations

import time
from collections.abc import Callable, Set

from apis.addresses import IPAddress
from client.errors import ConnectionFailed
from controller.features.egress.aws.ec2 import EC2, Interface
from controller.features.egress.aws.records import Records

MAX_AGE = 10.0  # seconds for which a description of the interfaces is reused
PROPAGATION = 60.0  # seconds for which a successful change overrides EC2's eventually consistent description
CAPACITY_EXCEEDED = "CapacityExceeded"


class NotAssignable(Exception):
    """An address cannot be assigned. ``reason`` is for the Egress's condition."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason


class Addresses:
    """The addresses of the Nodes' interfaces. The coroutines raise the errors of EC2 and Records."""

    def __init__(self, ec2: EC2, records: Records, is_leader: Callable[[], bool]) -> None:
        self.by_instance: dict[str, list[Interface]] = {}
        self.elastic: set[IPAddress] = set()  # the addresses that have an Elastic IP
        self._by_id: dict[str, Interface] = {}
        self._ec2, self._records, self._is_leader = ec2, records, is_leader
        self._expiry = 0.0
        self._changes: dict[tuple[str, IPAddress], tuple[bool, float]] = {}  # whether assigned, and when

    @property
    def owned(self) -> Set[IPAddress]:
        return self._records.holders.keys()

    async def refresh(self, instances: Set[str]) -> None:
        """Read the records, and the interfaces of these instances and of the recorded ones."""
        await self._records.load()
        needed = set(instances).union(*(holders.values() for holders in self._records.holders.values()))
        now = time.monotonic()
        if now < self._expiry and needed <= self.by_instance.keys():
            return
        self._by_id = {interface.id: interface for interface in await self._ec2.interfaces(needed)}
        self.by_instance = {instance: [] for instance in needed}
        self.elastic &= {ip for _, ip in self._changes}  # a description can omit an address that has moved
        for interface in self._by_id.values():
            self.by_instance[interface.instance].append(interface)
            self.elastic |= interface.elastic
        self._expiry = now + MAX_AGE
        changes, self._changes = self._changes, {}
        for (interface_id, ip), (assigned, when) in changes.items():
            if now - when < PROPAGATION:
                self._note(interface_id, ip, assigned, when)

    def capacity(self, interface: Interface) -> int:
        """Return how many Egress IPs fit beside the interface's other addresses."""
        version = min((ip.version for ip in interface.addresses), default=4)
        return max(0, interface.free_slots(version) + len(self.owned_on(interface, version)))

    def owned_on(self, interface: Interface, version: int) -> list[IPAddress]:
        """Return the interface's addresses of one IP version that the controller assigned."""
        return [
            ip
            for ip in interface.addresses
            if ip.version == version and interface.id in self._records.holders.get(ip, {})
        ]

    async def assign(self, ip: IPAddress, target: Interface) -> None:
        """Make ``target`` the only interface with the address. Also raises NotAssignable."""
        holders = self._records.holders.get(ip, {})
        if ip not in target.addresses:
            await self._move(ip, target)
        elif target.id not in holders:
            raise NotAssignable(
                "AddressInUse",
                f"{target.id} already has {ip}, which Antrea did not assign; unassign it or use another IP",
            )
        await self.release(ip, keep=target.id)

    async def _move(self, ip: IPAddress, target: Interface) -> None:
        if target.free_slots(ip.version) <= 0:
            raise NotAssignable(
                CAPACITY_EXCEEDED,
                f"{target.id} is at its limit of {target.limits[ip.version]} IPv{ip.version} addresses; "
                "add Nodes to the ExternalIPPool or use a larger instance type, because an address with an "
                "Elastic IP makes room only if another interface has a free slot",
            )
        holders = self._records.holders.get(ip, {})
        sources = [each for each in holders if each in self._by_id and ip in self._by_id[each].addresses]
        reassign = ip.version == 4 and bool(sources)
        if not reassign:
            await self.release(ip, keep=target.id)
        await self._records.store(ip, {**self._records.holders.get(ip, {}), target.id: target.instance})
        self._require_leadership()
        await self._ec2.assign(target.id, ip, reassign=reassign)
        for interface_id in {*holders, target.id}:
            self._note(interface_id, ip, interface_id == target.id, time.monotonic())
        await self._records.store(ip, {target.id: target.instance})

    async def release(self, ip: IPAddress, keep: str = "") -> None:
        """Remove the address from its recorded interfaces, except from ``keep``."""
        holders = self._records.holders.get(ip, {})
        for interface_id in holders.keys() - {keep}:  # even if the description, which may lag, omits it
            self._require_leadership()
            await self._ec2.unassign(interface_id, ip)
            self._note(interface_id, ip, False, time.monotonic())
        await self._records.store(ip, {keep: holders[keep]} if keep in holders else {})

    def _note(self, interface_id: str, ip: IPAddress, assigned: bool, when: float) -> None:
        self._changes[interface_id, ip] = assigned, when
        if (interface := self._by_id.get(interface_id)) is not None:
            (interface.addresses.add if assigned else interface.addresses.discard)(ip)

    def _require_leadership(self) -> None:
        if not self._is_leader():
            raise ConnectionFailed("EC2 is not changed, because this replica may have lost the Lease")
