"""HostAddresses: external addresses come to this node, are told to its neighbours, and go without a trace."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping
from pathlib import Path

from pyroute2 import IPRoute

from agent.egress.model import Subnet
from agent.hostips import links
from agent.hostips.announcer import Announcer
from agent.hostips.devices import Device
from agent.hostips.links import Outcome
from agent.hostips.responder import Responders
from agent.model import IPAddress, NodeConfig
from agent.nodes.hostwatch import Concern
from agent.nodes.netlink import Netlink
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)

RESYNC = 60.0  # seconds between looks at the kernel without any event
LEASE = 90
"""Seconds for which the kernel keeps an address that others can take, without hearing of this agent. At least
three quarters of them are left at any time: more than the others wait for it (``memberlist.timing.AWAY``)."""
PACE = 0.1  # seconds between looks when addresses change all the time
SETTLING = 0.1  # seconds from an address's coming to its announcement, where ``apply`` is not told when


class HostAddresses:
    """What is wanted is desired state: an address or link that somebody takes away, ``run`` puts back.

    Until the first ``apply`` nothing is changed, so that a restart keeps what is still wanted.
    """

    def __init__(
        self, netlink: Netlink, node: NodeConfig, *, unique_macs: bool = True, lease: int = LEASE
    ) -> None:
        """``unique_macs``: uniqueMACForSubInterfaces of antrea-agent.conf."""
        self.local: frozenset[IPAddress] = frozenset()
        self.refused: Mapping[IPAddress, str] = {}
        """Addresses that were to be put on links and are not there, and why."""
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
        self._watch = netlink.watch.follow(Concern(addresses=True))
        self._announcer = Announcer(netlink, node.transport_ips)
        self._responders = Responders(netlink)

    def on_change(self, callback: Callable[[], None]) -> None:
        """Called when ``local`` has changed, or the links on which wanted addresses are."""
        self._listeners.append(callback)

    async def apply(
        self,
        wanted: Mapping[IPAddress, Subnet | None],
        announce: Collection[IPAddress] = (),
        lent: Collection[IPAddress] = (),
    ) -> frozenset[IPAddress]:
        """Exactly these on the agent's links. Returns those newly added.

        They are announced in a moment, so that there is time for what their packets need (source NAT, flows,
        routes). ``announce`` names those to be announced at once, also if they were here before.

        ``lent`` names those that another node takes when this agent falls silent. The kernel would go on
        answering for them beside the new owner, so it removes them by itself after a while, unless ``run``
        renews them.

        An address that the kernel refuses is logged, is not in ``local`` then, and is tried again. Raises
        OSError or TimeoutError where the kernel does not answer: call again.
        """
        async with self._one_at_a_time:
            self._wanted, self._lent = dict(wanted), frozenset(lent)
            return (await self._bring_about(announce)).added

    async def try_out(self, wanted: Mapping[IPAddress, Subnet | None]) -> Mapping[IPAddress, str]:
        """Which of these, that are not here, the host could not have if it were to, and why. Raises what
        ``apply`` raises."""
        async with self._one_at_a_time:
            return await self._netlink.run(
                lambda ipr: links.try_out(ipr, self._node, wanted, unique_macs=self._unique_macs)
            )

    async def answer_for(self, ips: Collection[IPAddress]) -> None:
        """Be the node to which neighbours send what is for these addresses, though they are on no link."""
        async with self._one_at_a_time:
            self._services = frozenset(ips)
            await self._bring_about()

    def insist(self) -> None:
        """Others may have had some of these addresses meanwhile. Of those that are still here in a moment the
        neighbours are told anew."""
        self._announcer.announce(self._devices, SETTLING)

    async def run(self) -> None:
        """Never returns; cancel it."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._announcer.run(), name="announce external addresses")
            tasks.create_task(self._follow(), name="follow the host's addresses")

    async def _follow(self) -> None:
        try:
            await self._netlink.watch.start()
            backoff = Backoff(initial=0.5, maximum=RESYNC)
            while True:
                renew_in = self._lease / 4
                try:
                    async with self._one_at_a_time:
                        renew_in = (await self._bring_about()).renew_in
                    complete = not self._problems
                except OSError as error:
                    logger.warning("The host's addresses cannot be read or set: %s", error)
                    complete = False
                if complete:
                    backoff.reset()
                await asyncio.sleep(PACE)
                patience = RESYNC if complete else backoff.next()
                await self._watch.wait(min(patience, renew_in, self._lease / 4) if self._lent else patience)
        finally:
            async with self._one_at_a_time:
                await self._responders.close()

    async def _bring_about(self, announce: Collection[IPAddress] = ()) -> Outcome:
        wanted, services, lent = self._wanted, self._services, self._lent
        kept, before = {*(wanted or ()), *services}, self._devices
        self._announcer.keep(kept)
        # At once, or ``insist`` would announce meanwhile what is another node's now.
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
        except OSError as error:  # the addresses are there all the same, and most neighbours heard of them
            problems.append(f"Not all questions for external addresses are answered: {error}.")
        self._report(problems)

        self._devices = devices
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
        """In the netlink thread. Also the devices on which the kernel does not answer ARP for addresses of
        other links."""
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
    """The kernel goes by the larger of the two settings (ip-sysctl.rst)."""
    values = []
    for name in ("all", device):
        try:
            values.append(int(Path("/proc/sys/net/ipv4/conf", name, "arp_ignore").read_text()))
        except (OSError, ValueError):
            continue
    return any(values)
