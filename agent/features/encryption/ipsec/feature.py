"""Reconcile the IPsec tunnel ports, this Node's credentials and strongSwan with the cluster."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Iterable, Mapping
from pathlib import Path

from agent.config import Settings
from agent.config.ipsec import DIRECTORY, VICI_SOCKET
from agent.core.context import Agent
from agent.core.nodes.objects import NodeFacts, addresses_of
from agent.core.providers import TunnelEncryption
from agent.datapath.ovs import commands
from agent.datapath.ovs.database import DatabaseError
from agent.datapath.ovs.ports import Port
from agent.datapath.pipeline.results import ProgrammerError
from agent.features.encryption.feature import Encryption
from agent.features.encryption.ipsec import ports, xfrm
from agent.features.encryption.ipsec.psk import pre_shared_key
from agent.features.encryption.status import Problem
from agent.host.hostwatch import HostSubscription
from agent.net.model import IPAddress
from agent.net.traffic import ipsec_end
from runtime.backoff import Backoff
from runtime.errors import ConfigurationError
from runtime.pace import paced
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

RESYNC = 60.0  # seconds between periodic resyncs of the ports
LOOKING = 2.0  # seconds between polls of charon
PER_PEER = 0.01  # additional seconds per peer
CREDENTIALS = ("certificate", "private_key", "ca_cert")  # in other_config of Open vSwitch
NO_ADDRESS = Problem("NoAddress", "it has no address of an IP family that this Node has")


class IPsec(Encryption, TunnelEncryption):
    gates = ("IPsecCertAuth",)
    mode = "IPsec"

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return settings.encryption == "ipsec"

    @classmethod
    async def clean_up_disabled(cls, agent: Agent) -> None:
        if await ports.present(agent.switch.bridge):  # removed last, so that a retry repeats these steps
            await asyncio.to_thread(xfrm.remove)
            await _set_credentials(agent, {})
            await ports.reconcile(agent.switch.bridge, "", ())
        vici_socket = Path(agent.settings.config.ovs_run_dir, VICI_SOCKET)
        if await asyncio.to_thread(vici_socket.exists):  # charon runs, or ran since the Node booted
            from agent.features.encryption.ipsec.charon import Charon
            from agent.features.encryption.ipsec.negotiation import close_deleted_tunnels

            await close_deleted_tunnels(Charon(vici_socket))
            await asyncio.to_thread(xfrm.remove)  # a charon that was killed meanwhile leaves its keys

    def __init__(self, agent: Agent) -> None:
        from agent.features.encryption.ipsec.certificates import Certificates
        from agent.features.encryption.ipsec.charon import Charon
        from agent.features.encryption.ipsec.negotiation import Negotiation

        super().__init__(agent)
        value, name = agent.settings.config, agent.node.name
        self._psk = ""
        self._ofports: set[int] = set()  # that have their flows
        self._unsent = True  # whether those flows still need a commit
        self._port_addresses: list[object] | None = None
        # Cached for these addresses, because most passes are for a Pod's port.
        self._ports: list[ports.DesiredPort] = []
        self._loop = ReconcileLoop(
            "ipsec-ports", self._configure, expected=(DatabaseError, OSError, ProgrammerError), resync=RESYNC
        )
        self._configuring, self._looking = HostSubscription(self._loop.trigger), HostSubscription()
        self._pace = Backoff(initial=0.1, maximum=LOOKING, factor=1.3)
        charon = Charon(Path(value.ovs_run_dir, VICI_SOCKET))
        self._negotiation = Negotiation(charon, name, value.ipsec.certificates, self._looking.notify)
        self._certificates = None
        if value.ipsec.certificates:
            self._certificates = Certificates(
                agent.kube, agent.settings.namespace, name, _files(agent), self._changed
            )
            self.metric_collectors = [*self.metric_collectors, self._certificates]
        agent.nodes.on_change(self._changed)
        agent.switch.database.subscribe(lambda: self._configuring.notify(0.1))

    async def restore(self) -> None:
        from agent.features.encryption.ipsec.credentials import Credentials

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
        supervisor.start("ipsec-ports", self._loop.run)
        supervisor.start("ipsec-negotiation", self._negotiation.run)
        supervisor.start("ipsec-status", self._look)
        if self._certificates is not None:
            supervisor.start("ipsec-ca", self._certificates.follow)
            supervisor.start("ipsec-certificate", self._certificates.run)

    async def dropped_without_key(self) -> int:
        return await asyncio.to_thread(xfrm.dropped_without_key)

    def end_of(self, node: str) -> IPAddress | None:
        """Return a peer Node's IPsec tunnel endpoint, if it has one."""
        return self.agent.nodes.tunnel_end(node)

    def _changed(self) -> None:
        self._pace.reset()
        self._configuring.notify()
        self._looking.notify()

    async def _configure(self) -> None:
        agent, value = self.agent, self.agent.settings.config
        await self._commit()
        if self._certificates is None:
            await _set_credentials(agent, {})
        elif self._certificates.current is not None:
            await _set_credentials(agent, self._certificates.current.settings(_files(agent)))
        if agent.nodes.known is None:  # what an earlier agent has set stays
            present = await ports.present(agent.switch.bridge)
        else:
            if (addresses := addresses_of(agent.nodes.known)) != self._port_addresses:
                self._ports = await asyncio.to_thread(self._ports_for, list(agent.nodes.known.values()))
                self._port_addresses = addresses
            present = await ports.reconcile(agent.switch.bridge, value.tunnel_type, self._ports)
        self._unsent = self._want_flows(present)
        await self._commit()

    async def _commit(self) -> None:
        if self._unsent:
            await self.agent.switch.programmer.commit()
            self._unsent = False

    def _ports_for(self, nodes: Iterable[NodeFacts]) -> list[ports.DesiredPort]:
        own, udp = self.agent.node, self.agent.settings.config.ipsec.udp_encapsulation
        options = {
            node.name: ports.options(own.name, node.name, end, self._psk, udp=udp)
            for node in nodes
            if node.name != own.name and (end := ipsec_end(own, node.transport_ips)) is not None
        }
        return [
            ports.DesiredPort(name, node, options[node]) for node, name in ports.port_names(options).items()
        ]

    def _want_flows(self, present: Mapping[str, Port]) -> bool:
        """Declare the flows for these tunnel ports, and return whether they changed."""
        ofports = {port.ofport for port in present.values() if port.ofport > 0}
        if ofports == self._ofports:
            return False
        self.agent.switch.pods.install_tunnels(ofports)
        self._ofports = ofports
        return True

    async def _look(self) -> None:
        from agent.features.encryption.ipsec.negotiation import NO_DAEMON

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
    """Set the credential paths in OVSDB. If there are none, delete the files too. Raises DatabaseError."""
    if wanted != _credentials(agent):
        settings = {key: wanted.get(key) for key in CREDENTIALS}
        await agent.switch.database.transact(commands.set_other_config(settings))
        if not wanted:
            await asyncio.to_thread(shutil.rmtree, _files(agent), ignore_errors=True)
