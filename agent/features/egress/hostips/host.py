"""Assign external IPs to this Node, announce them to neighbors, and remove them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping
from pathlib import Path

from pyroute2 import IPRoute

from agent.features.egress.hostips import links
from agent.features.egress.hostips.announcer import Announcer
from agent.features.egress.hostips.devices import Device
from agent.features.egress.hostips.links import Outcome
from agent.features.egress.hostips.responder import Responders
from agent.features.egress.model import Subnet
from agent.host.gateway import LinkNotFound
from agent.host.hostwatch import HostSubscription
from agent.host.netlink import Netlink
from agent.net.model import IPAddress, NodeConfig
from runtime import log
from runtime.backoff import Backoff
from runtime.health import Severity
from runtime.workqueue import ReconcileLoop, Retry

logger = log.get(__name__)

RESYNC = 60.0  # seconds between periodic resyncs
LEASE = 90
"""Lifetime in seconds of an IP that can fail over. Renewal keeps at least three quarters of it left, which
exceeds the time that other Nodes wait for a silent agent (``memberlist.timing.AWAY``)."""
PACE = 0.1  # minimum seconds between passes
SETTLING = 0.1  # default seconds between assigning an IP and announcing it


class HostAddresses:
    """Reconciles the host's external IPs; ``run`` restores addresses and links that were removed.

    Nothing changes before the first ``apply``, so assigned IPs survive a restart.
    """

    def __init__(
        self, netlink: Netlink, node: NodeConfig, *, unique_macs: bool = True, lease: int = LEASE
    ) -> None:
        """Create the reconciler. ``unique_macs`` is uniqueMACForSubInterfaces in antrea-agent.conf."""
        self.local: frozenset[IPAddress] = frozenset()
        self.refused: Mapping[IPAddress, str] = {}
        """The error for each IP that could not be assigned."""
        self.announced: frozenset[IPAddress] = frozenset()  # the Service IPs that it answers for
        self._netlink = netlink
        self._node = node
        self._unique_macs = unique_macs
        self._wanted: dict[IPAddress, Subnet | None] | None = None
        self._lent: frozenset[IPAddress] = frozenset()
        self._lease = lease
        self._services: frozenset[IPAddress] = frozenset()
        self._devices: dict[IPAddress, Device] = {}  # from where each was announced
        self._listeners: list[Callable[[], None]] = []
        self._problems: Collection[str] = ()
        self._one_at_a_time = asyncio.Lock()
        self._loop = ReconcileLoop(
            "host-addresses",
            self._sync,
            expected=(LinkNotFound, OSError),
            backoff=Backoff(0.5, RESYNC),
            resync=RESYNC,
            cooldown=PACE,
            severity=Severity.WARNING,
        )
        self._watch = netlink.watch.follow(HostSubscription(self._loop.trigger_now, addresses=True))
        self._announcer = Announcer(netlink, node.transport_ips)
        self._responders = Responders(netlink)

    def on_change(self, callback: Callable[[], None]) -> None:
        """Register a callback for changes to the host's IPs, their devices or their assignment errors."""
        self._listeners.append(callback)

    async def apply(
        self,
        wanted: Mapping[IPAddress, Subnet | None],
        announce: Collection[IPAddress] = (),
        lent: Collection[IPAddress] = (),
    ) -> frozenset[IPAddress]:
        """Assign exactly these IPs to the agent's links, and return those newly added.

        New IPs are announced after a short delay, which leaves time to install SNAT rules, flows and routes.
        Those in ``announce`` are announced immediately, even if they are not new.

        IPs in ``lent`` fail over to another Node if this agent dies. They get a limited lifetime that ``run``
        renews, so that the kernel does not keep competing with the new owner.

        An IP that the kernel rejects is logged, omitted from ``local`` and retried. Raises OSError or
        TimeoutError if netlink fails; the caller should retry.
        """
        async with self._one_at_a_time:
            self._wanted, self._lent = dict(wanted), frozenset(lent)
            return (await self._bring_about(announce)).added

    async def try_out(self, wanted: Mapping[IPAddress, Subnet | None]) -> Mapping[IPAddress, str]:
        """Test assigning these unassigned IPs, and return an error for each failure. Raises like
        ``apply``.
        """
        async with self._one_at_a_time:
            return await self._netlink.run(
                lambda ipr: links.try_out(ipr, self._node, wanted, unique_macs=self._unique_macs)
            )

    async def answer_for(self, ips: Collection[IPAddress]) -> None:
        """Reply to ARP and NDP for these IPs without assigning them to a link."""
        async with self._one_at_a_time:
            self._services = frozenset(ips)
            await self._bring_about()

    def on_link(self) -> dict[IPAddress, Device]:
        """Return the assigned IPs that neighbors resolve with ARP or NDP, each with its device.

        This omits IPs that another Node is taking over, and routed ones outside the device's subnet.
        """
        wanted, subnets = self._wanted or {}, self._node.transport_subnets
        return {
            ip: device
            for ip, device in self._devices.items()
            if ip in wanted and device.mac and ip not in self._announcer.silenced
            if wanted[ip] is not None or any(ip in subnet for subnet in subnets)
        }

    def insist(self) -> None:
        """Announce all IPs again after a short delay, in case another Node held them meanwhile."""
        self._announcer.announce(self._devices, SETTLING)

    def silence(self, ips: Collection[IPAddress]) -> None:
        """Set the assigned IPs that must not be announced, because another Node is taking them over."""
        self._announcer.silenced = frozenset(ips)

    async def run(self) -> None:
        """Reconcile and announce the IPs until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._announcer.run(), name="announce external addresses")
            tasks.create_task(self._follow(), name="follow the host's addresses")

    async def _follow(self) -> None:
        try:
            await self._netlink.watch.start()
            await self._loop.run()
        finally:
            async with self._one_at_a_time:
                await self._responders.close()

    async def _sync(self) -> None:
        renew_in = self._lease / 4
        try:
            async with self._one_at_a_time:
                renew_in = min(renew_in, (await self._bring_about()).renew_in)
        finally:
            if self._lent:  # a lease must not expire during the back-off either
                self._loop.trigger_after(PACE + renew_in)
        if self._problems:
            raise Retry(cause="; ".join(self._problems))

    async def _bring_about(self, announce: Collection[IPAddress] = ()) -> Outcome:
        wanted, services, lent = self._wanted, self._services, self._lent
        kept, before = {*(wanted or ()), *services}, self._devices
        self._announcer.keep(kept)
        # Update before awaiting, or ``insist`` could announce an IP that has moved.
        self._devices = {ip: device for ip, device in before.items() if ip in kept}
        outcome, ignored = await self._netlink.run(lambda ipr: self._in_kernel(ipr, wanted, lent))
        self._watch.links, self._watch.settings = outcome.links, outcome.settings
        devices = dict(outcome.devices)
        answered: dict[Device, set[IPAddress]] = {device: set() for device in outcome.transport.values()}
        for ip, device in outcome.devices.items():
            if device in answered and (ip.version == 6 or device in ignored):
                answered[device].add(ip)
        for ip in services:
            transport = outcome.transport.get(ip.version)
            if transport is not None and transport.mac and ip not in outcome.gateways:
                devices[ip] = transport
                answered[transport].add(ip)
        problems = list(outcome.problems)
        self.refused, refused = outcome.refused, self.refused
        try:
            await self._responders.apply({device: frozenset(ips) for device, ips in answered.items()})
        except OSError as error:  # the IPs are still assigned and announced
            problems.append(f"Failed to set up ARP and NDP replies for some external IPs: {error}.")
        self._report(problems)

        self._devices, self.announced = devices, services.intersection(devices)
        at_once = {ip: devices[ip] for ip in announce if ip in devices}
        new = {ip for ip, device in devices.items() if ip in outcome.added or before.get(ip) != device}
        self._announcer.announce({ip: devices[ip] for ip in new - at_once.keys()}, SETTLING)
        self._announcer.announce(at_once)
        if outcome.local != self.local or before != devices or self.refused != refused:
            self.local = outcome.local
            for callback in self._listeners:
                callback()
        return outcome

    def _in_kernel(
        self, ipr: IPRoute, wanted: Mapping[IPAddress, Subnet | None] | None, lent: Collection[IPAddress]
    ) -> tuple[Outcome, set[Device]]:
        """Run one pass in the netlink thread. Return its outcome and the devices with arp_ignore set."""
        if wanted is None:
            outcome = links.look(ipr, self._node)
        else:
            outcome = links.reconcile(
                ipr, self._node, wanted, unique_macs=self._unique_macs, lent=lent, lease=self._lease
            )
        return outcome, {device for device in outcome.transport.values() if _ignores_arp(device.name)}

    def _report(self, problems: Collection[str]) -> None:
        for problem in problems:
            if problem not in self._problems:
                logger.error("%s", problem)
                self._watch.notify()  # ``_follow`` tries again, and may sleep for a minute
        self._problems = problems


def _ignores_arp(device: str) -> bool:
    """Return whether arp_ignore is set for the device or for "all"; the kernel uses the maximum."""
    values = []
    for name in ("all", device):
        try:
            values.append(int(Path("/proc/sys/net/ipv4/conf", name, "arp_ignore").read_text()))
        except (OSError, ValueError):
            continue
    return any(values)
