"""Choose this Node's secondary bridge from the settings or the AntreaNodeConfigs, and report its state."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import NamedTuple

import msgspec

from agent.core.context import Agent
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.database import DatabaseError
from agent.features.secondarynetwork.bridge import BridgeSpec, SecondaryBridge
from agent.features.secondarynetwork.networks import NetworkError
from agent.features.secondarynetwork.store import Interface
from agent.host.arp_probe import answers_arp
from agent.host.localaddresses import Role, local_addresses
from agent.host.nft import NftError
from agent.net.model import IPAddress
from apis.antrea.agentinfos import AgentCondition
from apis.labels import LabelSelector, Selector, literal_selector
from client.informer import Informer
from client.reflector import Reflector
from runtime import log
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

BRIDGE_ERRORS = (NetworkError, DatabaseError, NftError, OSError)
RESYNC, MISSING_UPLINK_POLL, TIMEOUT = 60.0, 3.0, 15.0  # seconds


class NodeConfig(NamedTuple):
    source: str
    bridge: BridgeSpec | None = None
    created: str = ""
    selector: Selector = Selector()


UNCONFIGURED = NodeConfig("no AntreaNodeConfig selects this Node")


def read_node_config(raw: bytes | msgspec.Raw) -> NodeConfig:
    """Decode an AntreaNodeConfig that the CRD's schema has validated. Raises ValueError."""
    document = msgspec.json.decode(raw)
    metadata, spec, bridge = document["metadata"], document["spec"], None
    for entry in spec.get("secondaryNetwork", {}).get("ovsBridges", ()):
        uplinks = {
            each["name"]: _vlans(each.get("allowedVLANs", ())) for each in entry.get("physicalInterfaces", ())
        }
        bridge = BridgeSpec(entry["bridgeName"], uplinks, entry.get("enableMulticastSnooping", False))
    selector = literal_selector(msgspec.convert(spec["nodeSelector"], LabelSelector))
    return NodeConfig(f"AntreaNodeConfig {metadata['name']}", bridge, metadata["creationTimestamp"], selector)


def _vlans(ranges: Iterable[str]) -> frozenset[int]:
    vlans: set[int] = set()
    for text in ranges:
        first, _, last = text.partition("-")
        if not (numbers := range(int(first), int(last or first) + 1)):
            raise ValueError(f"VLAN range start {first} is greater than end {last}")
        vlans.update(numbers)
    return frozenset(vlans)


def select(configs: Iterable[NodeConfig], labels: Mapping[str, str]) -> NodeConfig:
    """Return the oldest configuration that selects a Node. Names break ties."""
    matching = (config for config in configs if config.selector.matches(labels))
    return min(matching, key=lambda config: (config.created, config.source), default=UNCONFIGURED)


class BridgeController:
    """Keeps the bridge up to date. Until its configuration is known, an existing bridge is left alone."""

    def __init__(self, agent: Agent, interfaces: Iterable[Interface]) -> None:
        self._agent = agent
        self._bridge = SecondaryBridge(agent.switch.bridge, agent.host, interfaces)
        self._configs = Informer("AntreaNodeConfig", read_node_config)
        self._config = UNCONFIGURED
        self._known = asyncio.Event()
        self._lock = asyncio.Lock()
        self._loop = ReconcileLoop(
            "secondary-bridge", self._reconcile, expected=BRIDGE_ERRORS, resync=RESYNC, severity=None
        )
        self._bridge.subscription.on_change = self._loop.trigger
        self._status = {"status": "Unknown", "reason": "Starting"}
        agent.conditions.append(lambda: {"type": AgentCondition.SECONDARY_BRIDGE, **self._status})

    def start(self, supervisor: Supervisor) -> None:
        agent = self._agent
        if static := agent.settings.config.secondary_network.bridges:
            uplinks = dict.fromkeys(static[0].physical_interfaces, frozenset[int]())
            bridge = BridgeSpec(static[0].bridge_name, uplinks, static[0].enable_multicast_snooping)
            self._set_config(NodeConfig("antrea-agent.conf", bridge))
        elif not agent.settings.gates.enabled("AntreaNodeConfig"):
            self._set_config(NodeConfig("the feature gate AntreaNodeConfig is off"))
        else:
            self._configs.on_change(self._select)
            agent.nodes.on_change(self._select)
            reflector = Reflector(agent.kube, "/apis/crd.antrea.io/v1alpha1/antreanodeconfigs", self._configs)
            supervisor.start("antreanodeconfigs", reflector.run)
        agent.host.watch.follow(self._bridge.subscription)
        agent.switch.database.subscribe(self._on_database)
        supervisor.start("secondary-bridge", self._loop.run)

    def on_lost(self, listener: Callable[[str], None]) -> None:
        """Set the function that gets the ID of each container whose veth pair has been deleted."""
        self._bridge.on_lost = listener

    def _on_database(self) -> None:
        if self._bridge.lacks_port():
            self._loop.trigger()

    def trigger(self) -> None:
        self._loop.trigger()

    async def connect(self, interface: Interface) -> None:
        """Wait until a stored interface is on the bridge. Raises BRIDGE_ERRORS if its VLAN is unusable."""
        await self._wait_for_config()
        bridge, problems = await self._apply()
        node = self._agent.node.name
        if bridge is None:
            raise NetworkError(
                f"Node {node} has no secondary bridge: create an AntreaNodeConfig for it, "
                "or set secondaryNetwork.ovsBridges"
            )
        carriers = bridge.uplinks_for(interface.vlan)
        if carriers and all(name in problems for name in carriers):
            raise NetworkError(f"on Node {node}, {problems[carriers[0]]}: correct {self._config.source}")
        await OVSBridge(self._agent.switch.bridge.database, bridge.name).wait_ofport(interface.port, TIMEOUT)

    async def address_in_use(self, ip: IPAddress, vlan: int) -> bool:
        """Return whether this Node has the address, or a host behind an uplink answers ARP for it."""
        assigned = await self._agent.host.call(lambda: {each.ip for each in local_addresses(Role.ANY)})
        if ip in assigned or ip in self._agent.local_addresses.announced:
            return True
        await self._wait_for_config()
        for name in self._config.bridge.uplinks_for(vlan) if self._config.bridge else ():
            with suppress(OSError):  # ``connect`` reports an unusable uplink
                if await answers_arp(name, ip, vlan):
                    return True
        return False

    async def _wait_for_config(self) -> None:
        try:
            async with asyncio.timeout(TIMEOUT):
                await self._known.wait()
        except TimeoutError:
            raise NetworkError("the agent cannot list AntreaNodeConfigs: see its log") from None

    def _select(self) -> None:
        node = (self._agent.nodes.known or {}).get(self._agent.node.name)
        if node is not None and self._configs.synced:
            self._set_config(select(self._configs.objects.values(), node.labels))

    def _set_config(self, config: NodeConfig) -> None:
        self._known.set()
        if config != self._config:
            self._config = config
            self._loop.trigger_now()

    async def _reconcile(self) -> float | None:
        await self._known.wait()
        await self._agent.host.watch.start()
        _, problems = await self._apply()
        return MISSING_UPLINK_POLL if problems else None

    async def _apply(self) -> tuple[BridgeSpec | None, dict[str, str]]:
        async with self._lock:
            source, bridge = self._config.source, self._config.bridge
            try:
                problems = await self._bridge.apply(bridge)
            except BRIDGE_ERRORS as error:
                self._report(False, "BridgeFailed", f"{source}: {error}")
                raise
            if problems:
                self._report(False, "InterfaceUnavailable", f"{source}: {'; '.join(problems.values())}")
            elif bridge is None:
                self._report(True, "NoBridge", f"{source}: no bridge")
            else:
                uplinks = ", ".join(bridge.uplinks) or "no uplink"
                self._report(True, "Configured", f"{source}: bridge {bridge.name} with {uplinks}")
            return bridge, problems

    def _report(self, ready: bool, reason: str, message: str) -> None:
        if message != self._status.get("message"):
            (logger.info if ready else logger.warning)("Secondary networks: %s", message)
        self._status = {"status": str(ready), "reason": reason, "message": message}
