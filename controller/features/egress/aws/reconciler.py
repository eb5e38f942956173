"""Assign each Egress IP in EC2 to the Node that the status names, and report in CloudIPAssigned."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from apis.addresses import IPAddress
from apis.antrea.egresses import Address, Egress, ExternalIPPool
from apis.kubernetes.meta import Condition
from apis.labels import Selector, literal_selector
from client.errors import ApiError, ConnectionFailed
from client.informer import Informer
from client.reflector import Reflector
from client.resources import EGRESSES, EXTERNAL_IP_POOLS, NODES
from client.rest import RestClient
from controller.core.status.writer import condition
from controller.features.egress.aws.addresses import CAPACITY_EXCEEDED, Addresses, NotAssignable
from controller.features.egress.aws.ec2 import EC2, EC2Error, Interface
from controller.features.egress.aws.nodes import AWS_CAPACITY, MAX_EGRESS_IPS, Node, read_node
from controller.features.egress.aws.records import Records, RecordsError
from controller.features.egress.externalips.conditions import (
    CLOUD_IP_ASSIGNED,
    confirmed_ips,
    updated_status,
)
from controller.features.egress.externalips.pool import parsed
from runtime import log
from runtime.backoff import Backoff
from runtime.pace import paced
from runtime.workqueue import ReconcileLoop

logger = log.get("controller.egress.aws")

RESYNC = 60.0  # seconds between comparisons with EC2
RETRY = 2.0  # seconds before the first retry; the delay doubles up to RESYNC


class _Failure(NamedTuple):
    """A failed change of one address, which is not repeated before ``retry_at``."""

    interface_id: str  # empty for a release
    error: EC2Error
    backoff: Backoff
    retry_at: float


def _read_pool(raw: bytes | msgspec.Raw) -> Selector:
    return literal_selector(msgspec.json.decode(raw, type=ExternalIPPool).spec.node_selector)


class AWSReconciler:
    """Reconciles Egress IPs with EC2 for one term of leadership."""

    def __init__(
        self, client: RestClient, namespace: str, region: str, is_leader: Callable[[], bool]
    ) -> None:
        self._client = client
        self._ec2 = EC2(region)
        self._addresses = Addresses(self._ec2, Records(client, namespace), is_leader)
        self._egresses: Informer[Egress] = Informer("Egress", msgspec.json.Decoder(Egress).decode)
        self._pools = Informer("ExternalIPPool", _read_pool)
        self._nodes = Informer("Node", read_node)
        self._failures: dict[IPAddress, _Failure] = {}
        self._retained: dict[str, set[IPAddress]] = {}  # by Egress UID
        self._loop = ReconcileLoop(
            "egress-aws",
            self._reconcile,
            expected=(ApiError, ConnectionFailed, EC2Error, RecordsError),
            backoff=Backoff(initial=RETRY, maximum=RESYNC),
            resync=RESYNC,
            cooldown=0.1,
        )

    async def run(self) -> None:
        """Reconcile until cancelled."""
        tables: list[Informer[Any]] = [self._egresses, self._pools, self._nodes]
        try:
            async with asyncio.TaskGroup() as tasks:
                for resource, table in zip((EGRESSES, EXTERNAL_IP_POOLS, NODES), tables, strict=True):
                    table.on_change(self._loop.trigger)
                    tasks.create_task(Reflector(self._client, resource.path(), table).run())
                tasks.create_task(self._loop.run())
        finally:
            self._ec2.close()

    async def _reconcile(self) -> None:
        if not (self._egresses.synced and self._pools.synced and self._nodes.synced):
            return
        nodes = {
            name: node
            async for name, node in paced(list(self._nodes.objects.items()))
            if node.instance and any(pool.matches(node.labels) for pool in self._pools.objects.values())
        }
        try:
            await self._addresses.refresh({node.instance for node in nodes.values()})
        except (EC2Error, RecordsError) as error:
            unknown = Condition(CLOUD_IP_ASSIGNED, "Unknown", None, "CheckFailed", str(error))
            async for egress in paced(list(self._egresses.objects.values())):
                await self._report(egress, unknown if _allocated(egress) else None, _refused_ips(egress))
            raise
        egresses = list(self._egresses.objects.values())
        self._retained = {each.metadata.uid: self._retained_ips(each) async for each in paced(egresses)}
        for unused in set(self._addresses.owned).difference(*self._retained.values()):  # first, to make room
            await self._change(unused, None)
        await self._assign_all(egresses, [each for node in nodes.values() if (each := self._interface(node))])
        async for name, node in paced(list(nodes.items())):
            await self._publish_capacity(name, node)

    def _retained_ips(self, egress: Egress) -> set[IPAddress]:
        """Return the IPs that must not be released, because a release drops the Elastic IP.

        An Egress keeps an address while it has no Node, and until the allocator has processed an edit.
        """
        pooled = [each for each in egress.spec.addresses if each.pool]
        if egress.status is None or not pooled:
            return set()
        ips = set(confirmed_ips(egress))
        for address in pooled:
            if not egress.status.is_refused(address):
                ip = parsed(address.ip)
                ips.update([ip] if ip else self._retained.get(egress.metadata.uid, ()))
        return ips

    async def _assign_all(self, egresses: Sequence[Egress], interfaces: Sequence[Interface]) -> None:
        targets: dict[IPAddress, Interface] = {}
        waiting: list[IPAddress] = []
        async for egress in paced(egresses):
            results: dict[str, Condition] = {}
            for ip, address in _allocated(egress).items():
                try:
                    targets[ip] = self._target(egress, address, ip)
                    results[address.ip] = await self._assign(ip, targets[ip])
                except NotAssignable as problem:
                    results[address.ip] = condition(CLOUD_IP_ASSIGNED, False, problem.reason, str(problem))
                    if problem.reason == CAPACITY_EXCEEDED:
                        waiting.append(ip)
            refused = [ip for ip, each in results.items() if each.status != "True" and egress.spec.has_lists]
            await self._report(egress, _summarize(egress, results) if results else None, refused)
        if await self._make_room(waiting, targets, interfaces):
            self._loop.trigger()

    async def _assign(self, ip: IPAddress, interface: Interface) -> Condition:
        if error := await self._change(ip, interface):
            return condition(CLOUD_IP_ASSIGNED, False, "EC2Error", str(error))
        message = f"{ip} is assigned to {interface.id} of instance {interface.instance}"
        return condition(CLOUD_IP_ASSIGNED, True, "Assigned", message)

    async def _make_room(
        self,
        waiting: Sequence[IPAddress],
        targets: Mapping[IPAddress, Interface],
        interfaces: Sequence[Interface],
    ) -> bool:
        """Free a slot for one of the ``waiting`` addresses, and return whether one is free.

        Removes at most one address, because the move that follows may free the slot for the next. A release
        would disassociate an Elastic IP, so an address that has one is parked on one of ``interfaces``.
        """
        if any(targets[ip].free_slots(ip.version) > 0 for ip in waiting):
            return True
        misplaced = {
            other: targets[ip]
            async for ip in paced(waiting)
            for other in self._addresses.owned_on(targets[ip], ip.version)
            if targets.get(other) is not targets[ip]
        }
        spare = {each.subnet: each for each in interfaces if each.free_slots(4) > 0}
        elastic = self._addresses.elastic
        movable = [ip for ip, holder in misplaced.items() if ip not in elastic or holder.subnet in spare]
        if not movable:
            return False
        evicted = min(movable, key=lambda ip: (ip in targets, int(ip)))  # preferably one without a Node
        refuge = spare[misplaced[evicted].subnet] if evicted in elastic else None
        if await self._change(evicted, refuge):
            return False
        outcome = f"moved to {refuge.id}" if refuge else "unassigned"
        logger.warning(
            "The Egress IP %s was %s in EC2, because another Egress needs its slot", evicted, outcome
        )
        return True

    def _target(self, egress: Egress, address: Address, ip: IPAddress) -> Interface:
        """Return the interface that should have the IP. Raises NotAssignable."""
        name = egress.status.assignment(address.ip).egress_node if egress.status else ""
        node, pool = self._nodes.objects.get(name), self._pools.objects.get(address.pool)
        # Any agent can name its own Node in the status, so the pool's selector is checked here too.
        if node is None or pool is None or not pool.matches(node.labels):
            message = f"No Node of the ExternalIPPool has {ip}; see the IPAssigned condition"
            raise NotAssignable("NoEgressNode", message)
        if (interface := self._interface(node)) is None:
            message = f"EC2 has no instance for Node {name}; check its spec.providerID and egressAWS.region"
            raise NotAssignable("InstanceNotFound", message)
        return interface

    def _interface(self, node: Node) -> Interface | None:
        return node.egress_interface(self._addresses.by_instance.get(node.instance, ()))

    async def _change(self, ip: IPAddress, target: Interface | None) -> EC2Error | None:
        """Assign or release an address. One that EC2 refuses backs off without delaying the others."""
        interface_id = target.id if target else ""
        failure = self._failures.pop(ip, None)
        if failure is not None and failure.interface_id != interface_id:
            failure = None
        if failure is None or failure.retry_at <= time.monotonic():
            try:
                await (self._addresses.assign(ip, target) if target else self._addresses.release(ip))
                return None
            except EC2Error as error:
                if failure is None or str(failure.error) != str(error):
                    logger.warning("Failed to update the Egress IP %s in EC2, retrying: %s", ip, error)
                backoff = failure.backoff if failure else Backoff(initial=RETRY, maximum=RESYNC)
                failure = _Failure(interface_id, error, backoff, time.monotonic() + backoff.next())
        self._failures[ip] = failure
        self._loop.trigger_after(failure.retry_at - time.monotonic())
        return failure.error

    async def _report(self, egress: Egress, result: Condition | None, refused: Sequence[str] = ()) -> None:
        status = updated_status(egress, CLOUD_IP_ASSIGNED, result) or {}
        if tuple(refused) != _refused_ips(egress):
            status["cloudRefusedIPs"] = refused or None
        if status:
            patch = {"metadata": {"resourceVersion": egress.metadata.resource_version}, "status": status}
            await self._patch(EGRESSES.path(egress.metadata.name, subresource="status"), patch)

    async def _publish_capacity(self, name: str, node: Node) -> None:
        """Annotate the Node, so that the agents give it no more Egress IPs than its interface can have."""
        if (interface := self._interface(node)) is None:
            return
        capacity = str(self._addresses.capacity(interface))
        if node.capacity not in (None, capacity):
            annotations = {MAX_EGRESS_IPS: capacity, AWS_CAPACITY: capacity}
            await self._patch(NODES.path(name), {"metadata": {"annotations": annotations}})

    async def _patch(self, path: str, patch: dict[str, Any]) -> None:
        try:
            await self._client.patch(path, patch)
        except ApiError as error:
            if error.status not in (404, 409):  # the watch will deliver the change
                raise


def _refused_ips(egress: Egress) -> tuple[str, ...]:
    return (egress.status.cloud_refused_ips if egress.status else None) or ()


def _allocated(egress: Egress) -> dict[IPAddress, Address]:
    """Return the Egress's addresses that were allocated from a pool."""
    confirmed = confirmed_ips(egress)
    return {
        ip: each
        for each in egress.spec.addresses
        if each.pool and (ip := parsed(each.ip)) and ip in confirmed
    }


def _summarize(egress: Egress, results: Mapping[str, Condition]) -> Condition:
    """Combine the conditions of the Egress's IPs. The first failure provides the reason."""
    message = "No IP is allocated; see the IPAllocated condition"
    missing = condition(CLOUD_IP_ASSIGNED, False, "NotAllocated", message)
    indexed = [(index, results.get(each.ip, missing)) for index, each in enumerate(egress.spec.addresses)]
    shown = [(index, each) for index, each in indexed if each.status != "True"] or indexed
    messages = (
        f"spec.egressIPs[{index}]: {each.message}" if egress.spec.has_lists else each.message
        for index, each in shown
    )
    return msgspec.structs.replace(shown[0][1], message=". ".join(messages))
