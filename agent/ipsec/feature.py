"""Keeps the ports for the other nodes, this node's credentials and strongSwan in step with the cluster."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Iterable, Mapping
from pathlib import Path

from agent.config import Settings
from agent.encryption.feature import Encryption
from agent.encryption.status import Problem
from agent.ipsec import ports, xfrm
from agent.ipsec.config import DIRECTORY, VICI_SOCKET
from agent.ipsec.psk import pre_shared_key
from agent.model import IPAddress
from agent.nodes.hostwatch import Concern
from agent.nodes.objects import NodeFacts, addresses_of
from agent.ovs import commands
from agent.ovs.ports import Port
from agent.shared import Agent
from agent.traffic import ipsec_end
from apiserver.pace import paced
from runtime.backoff import Backoff
from runtime.errors import ConfigurationError
from runtime.tasks import Supervisor

RESYNC = 60.0  # seconds between looks at the ports without any event
LOOKING = 2.0  # seconds between looks at charon
PER_PEER = 0.01  # and so much more for each node that it has to tell of
CREDENTIALS = ("certificate", "private_key", "ca_cert")  # in other_config of Open vSwitch
NO_ADDRESS = Problem("NoAddress", "it has no address of an IP family that this Node has")


class IPsec(Encryption):
    gates = ("IPsecCertAuth",)
    mode = "IPsec"

    @classmethod
    def wanted(cls, settings: Settings) -> bool:
        return settings.encryption == "ipsec"

    @classmethod
    async def tidy(cls, agent: Agent) -> None:
        if await ports.present(agent.switch.bridge):  # they go last: the next agent finishes the rest
            await asyncio.to_thread(xfrm.remove)
            await _set_credentials(agent, {})
            await ports.reconcile(agent.switch.bridge, "", ())

    def __init__(self, agent: Agent) -> None:
        from agent.ipsec.certificates import Certificates
        from agent.ipsec.charon import Charon
        from agent.ipsec.negotiation import Negotiation

        super().__init__(agent)
        value, name = agent.settings.config, agent.node.name
        self._psk = ""
        self._ofports: set[int] = set()  # that have their flows
        self._configuring, self._looking = Concern(), Concern()
        self._pace = Backoff(initial=0.1, maximum=LOOKING, factor=1.3)
        charon = Charon(Path(value.ovs_run_dir, VICI_SOCKET))
        self._negotiation = Negotiation(charon, name, value.ipsec.certificates, self._looking.notify)
        self._certificates = None
        if value.ipsec.certificates:
            self._certificates = Certificates(
                agent.kube, agent.settings.namespace, name, _files(agent), self._changed
            )
            self.figures = [*self.figures, self._certificates]
        agent.nodes.on_change(self._changed)
        agent.switch.database.subscribe(lambda: self._configuring.notify(0.1))

    async def restore(self) -> None:
        from agent.ipsec.credentials import Credentials

        await super().restore()
        agent = self.agent
        if not self.tunnels.port and all(ip.version == 6 for ip in agent.node.transport_ips):
            raise ConfigurationError(
                "The value of tunnelType is gre, which needs IPv4 between the nodes: write geneve or vxlan."
            )
        if self._certificates is None:
            self._psk = pre_shared_key()
        else:
            self._certificates.current = await asyncio.to_thread(
                Credentials.read, agent.node.name, _files(agent), _credentials(agent)
            )
        self._want_flows(await ports.present(agent.switch.bridge))

    def start(self, supervisor: Supervisor) -> None:
        super().start(supervisor)
        supervisor.start("ipsec-ports", self._configure)
        supervisor.start("ipsec-negotiation", self._negotiation.run)
        supervisor.start("ipsec-status", self._look)
        if self._certificates is not None:
            supervisor.start("ipsec-ca", self._certificates.follow)
            supervisor.start("ipsec-certificate", self._certificates.run)

    async def dropped_without_key(self) -> int:
        return await asyncio.to_thread(xfrm.dropped_without_key)

    def end_of(self, node: str) -> IPAddress | None:
        """The one address of another node to which tunnels are encrypted."""
        peer = (self.agent.nodes.known or {}).get(node)
        if peer is None or node == self.agent.node.name:
            return None
        return ipsec_end(self.agent.node, peer.transport_ips)

    def _changed(self) -> None:
        self._pace.reset()
        self._configuring.notify()
        self._looking.notify()

    async def _configure(self) -> None:
        """The supervisor starts it again where OVSDB or the switch fail."""
        agent, value = self.agent, self.agent.settings.config
        nodes: list[object] | None = None
        wanted: list[ports.Wanted] = []  # for these nodes: most turns are for a pod's port
        await agent.switch.programmer.commit()
        while True:
            if self._certificates is None:
                await _set_credentials(agent, {})
            elif self._certificates.current is not None:
                await _set_credentials(agent, self._certificates.current.settings(_files(agent)))
            if agent.nodes.known is None:  # what an earlier agent has set stays
                present = await ports.present(agent.switch.bridge)
            else:
                if (addresses := addresses_of(agent.nodes.known)) != nodes:
                    known = list(agent.nodes.known.values())
                    nodes, wanted = addresses, await asyncio.to_thread(self._ports_for, known)
                present = await ports.reconcile(agent.switch.bridge, value.tunnel_type, wanted)
            if self._want_flows(present):
                await agent.switch.programmer.commit()
            await self._configuring.wait(RESYNC)

    def _ports_for(self, nodes: Iterable[NodeFacts]) -> list[ports.Wanted]:
        own, udp = self.agent.node, self.agent.settings.config.ipsec.udp_encapsulation
        options = {
            node.name: ports.options(own.name, node.name, end, self._psk, udp=udp)
            for node in nodes
            if node.name != own.name and (end := ipsec_end(own, node.transport_ips)) is not None
        }
        return [ports.Wanted(name, node, options[node]) for node, name in ports.port_names(options).items()]

    def _want_flows(self, present: Mapping[str, Port]) -> bool:
        """Whether they are others than before."""
        ofports = {port.ofport for port in present.values() if port.ofport > 0}
        if ofports == self._ofports:
            return False
        self.agent.switch.pods.install_tunnels(ofports)
        self._ofports = ofports
        return True

    async def _look(self) -> None:
        from agent.ipsec.negotiation import NO_DAEMON

        await self.agent.nodes.synced.wait()
        while True:
            others = [name for name in self.agent.nodes.known or () if name != self.agent.node.name]
            peers = [name async for name in paced(others) if self.end_of(name) is not None]
            own = self._certificates.problem if self._certificates else None
            try:
                found = await self._negotiation.look(peers)
            except OSError:
                own, found = NO_DAEMON, dict.fromkeys(peers, NO_DAEMON)
            if own is not None:  # the likelier cause of whatever else fails
                found = {name: problem and own for name, problem in found.items()}
            self.status.update({name: found.get(name, NO_ADDRESS) for name in others}, own)
            settled = not any(found.values())
            if settled:
                self._pace.reset()
            await asyncio.sleep(PER_PEER * len(peers))
            await self._looking.wait(LOOKING if settled else self._pace.next())


def _files(agent: Agent) -> Path:
    return Path(agent.settings.config.ovs_run_dir, DIRECTORY, "certificates")


def _credentials(agent: Agent) -> dict[str, str]:
    rows = agent.switch.database.rows("Open_vSwitch")
    return {key: value for row in rows for key, value in row["other_config"].items() if key in CREDENTIALS}


async def _set_credentials(agent: Agent, wanted: Mapping[str, str]) -> None:
    """Where none are wanted, their files go as well. Raises DatabaseError."""
    if wanted != _credentials(agent):
        settings = {key: wanted.get(key) for key in CREDENTIALS}
        await agent.switch.database.transact(commands.set_other_config(settings))
        if not wanted:
            await asyncio.to_thread(shutil.rmtree, _files(agent), ignore_errors=True)
