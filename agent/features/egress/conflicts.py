"""Probe for other hosts that answer ARP or neighbor solicitations for this Node's Egress IPs.

Each round also asks for the Node's own address. A MAC address that answers for it too belongs to an ARP
proxy, such as a cloud's network, or to another interface of this Node, and is no conflict.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass

from agent.features.egress.hostips.devices import Device
from agent.features.egress.hostips.ip_conflicts import find_claims
from agent.features.egress.inputs import Egress, by_address
from agent.host.netlink import Netlink
from agent.net.model import IPAddress
from client.informer import Informer
from runtime import log
from runtime.health import Finding, Severity

logger = log.get(__name__)

INTERVAL = 15.0  # seconds between rounds
# Consecutive rounds with an answer. They span 45 s; a dead agent's kernel keeps a moved IP for up to 30 s.
CONFIRMATIONS = 4
MISSES = 2  # consecutive rounds without an answer that end a conflict
_NAMED = 5  # conflicts in the finding


@dataclass(slots=True)
class _Rival:
    mac: str
    answers: int = 0
    misses: int = 0


class ConflictMonitor:
    def __init__(
        self,
        netlink: Netlink,
        own: Collection[IPAddress],
        devices: Callable[[], Mapping[IPAddress, Device]],
        egresses: Informer[Egress],
        report: Callable[[Mapping[IPAddress, str]], None],
    ) -> None:
        """Create the monitor. ``devices`` returns the IPs to probe; ``report`` gets each rival's MAC."""
        self._netlink = netlink
        self._own: dict[int, IPAddress] = {ip.version: ip for ip in own}
        self._devices = devices
        self._egresses = egresses
        self._report = report
        self._rivals: dict[IPAddress, _Rival] = {}
        self._conflicts: dict[IPAddress, str] = {}
        self._names: dict[IPAddress, str] = {}  # of the Egresses

    async def run(self) -> None:
        """Probe until cancelled."""
        while True:
            await asyncio.sleep(INTERVAL)
            await self.probe()

    async def probe(self) -> None:
        """Run one round, and report any change."""
        devices = self._devices()
        self._names = {
            ip: egress.name
            for egress in (by_address(self._egresses.objects.values()).values() if devices else ())
            if (ip := egress.ip) is not None and ip in devices and not _is_in_cloud(egress)
        }
        answers = await self._ask({ip: devices[ip] for ip in self._names if ip.version in self._own})
        self._rivals = {ip: rival for ip, macs in answers.items() if (rival := self._follow(ip, macs))}
        conflicts = {ip: rival.mac for ip, rival in self._rivals.items() if rival.answers >= CONFIRMATIONS}
        if conflicts != self._conflicts:
            for ip, mac in conflicts.items() - self._conflicts.items():
                logger.warning("Egress %s: the host %s also answers for %s", self._names[ip], mac, ip)
            self._conflicts = conflicts
            self._report(conflicts)

    async def _ask(self, devices: Mapping[IPAddress, Device]) -> dict[IPAddress, set[str]]:
        """Return the MAC addresses that answer for each IP, without those of proxies."""
        own, asked = self._own, defaultdict[Device, set[IPAddress]](set)
        for ip, device in devices.items():
            asked[device] |= {ip, own[ip.version]}
        claims = await find_claims(self._netlink, asked, own)
        return {
            ip: claims[ip] - claims[own[ip.version]] - {each.mac.hex(":")} for ip, each in devices.items()
        }

    def _follow(self, ip: IPAddress, macs: Collection[str]) -> _Rival | None:
        """Return the IP's rival after a round in which ``macs`` answered."""
        rival = self._rivals.get(ip)
        if rival is not None and rival.mac in macs:
            return _Rival(rival.mac, rival.answers + 1)
        if rival is not None and rival.answers >= CONFIRMATIONS and rival.misses + 1 < MISSES:
            return _Rival(rival.mac, rival.answers, rival.misses + 1)
        return _Rival(min(macs), 1) if macs else None

    def findings(self) -> Iterator[Finding]:
        """Yield only a warning, because a conflict affects no traffic but that of its own Egress."""
        causes = sorted(
            f"The host {mac} also answers for {ip}, the IP of Egress {self._names[ip]}."
            for ip, mac in self._conflicts.items()
            if ip in self._names
        )
        if len(causes) > _NAMED:
            causes[_NAMED:] = ["Other Egresses have the condition IPConflict too."]
        if causes:
            remedy = "Remove the address from that host, or give the Egress another IP."
            yield Finding("egress-ip-conflict", " ".join(causes), remedy, Severity.WARNING)


def _is_in_cloud(egress: Egress) -> bool:
    """Return whether a cloud's API assigns the IP. Its network then answers for the IP by design."""
    return any(each.type == "CloudIPAssigned" for each in egress.status.conditions or ())
