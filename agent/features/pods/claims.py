"""Let a new Pod start only when other Nodes know its addresses, or with holds for those that do not.

The design is in controller/core/pods/README.md.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from contextlib import suppress

import msgspec
from msgspec.structs import replace

from agent.core.cni.errors import TRY_AGAIN_LATER, CNIError
from agent.core.cni.ipam import HostLocalIPAM
from agent.core.context import Agent
from agent.core.interfaces import InterfaceChange
from agent.core.statefile import StateFile
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.results import ProgrammerError
from agent.features.pods.announcer import NO_POD, Announcer, Sandbox, announced_addresses
from agent.features.pods.fresh import FreshList
from agent.features.pods.hold_flows import hold_flows
from agent.net.model import PodInterface
from apis.controlplane.holds import Claim, Claims, Decision, Hold, longest_wait
from runtime import log
from runtime.pace import paced
from runtime.tasks import Supervisor
from runtime.timeouts import wait_for
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

PRIMARY = "eth0"  # the interface whose addresses kubelet reports


class HeldPod(msgspec.Struct):
    """An open claim. ``holds`` is None until the controller has decided it."""

    port: str
    claim: Claim
    holds: tuple[Hold, ...] | None = None
    refusal: str = ""

    @property
    def nodes(self) -> list[str]:
        return sorted({hold.node for hold in self.holds or ()})


class PodClaims:
    """Implements ``agent.core.cni.readiness.AddressClaims``."""

    def __init__(self, agent: Agent, ipam: HostLocalIPAM) -> None:
        self._agent, self._programmer, self._channel = agent, agent.switch.programmer, agent.policies.channel
        self._fresh = FreshList(
            agent.settings.run_dir, ipam, self._channel, lambda: self._announcer.last_version
        )
        self._announcer: Announcer = Announcer(
            agent.kube, lambda: self._channel.supported, self._on_announced, self._fresh.save_without
        )
        self._file = StateFile(agent.settings.run_dir / "held-pods.json", HeldPod)
        self._open: dict[str, HeldPod] = {}  # by container
        self._was_fresh: dict[str, bool] = {}  # for each container whose ADD has taken its addresses
        self._admitted: set[str] = set()
        self._declared: dict[str, tuple[Hold, ...]] = {}  # by port
        self._declaring = asyncio.Lock()
        self._changed = asyncio.Event()
        self._loop = ReconcileLoop(
            "pod-holds", self._reconcile, expected=(OSError, ProgrammerError), at_start=False
        )
        self._channel.listeners.append(self._on_message)
        agent.policies.on_state(self._on_controller)
        agent.interfaces.subscribe(self._on_interface)

    @property
    def held(self) -> list[HeldPod]:
        """The running Pods that have holds."""
        return [each for each in self._open.values() if each.claim.held and each.holds]

    def with_unknown_holds(self) -> list[PodInterface]:
        """Return the running Pods whose stored holds are lost."""
        ports = {each.port for each in self._open.values() if each.claim.held and each.holds is None}
        return [each for each in self._agent.interfaces if each.name in ports]

    async def restore(self) -> None:
        """Declare the previous agent's holds. Call it when the interfaces are restored."""
        interfaces = {each.container_id: each for each in self._agent.interfaces if _is_primary(each)}
        await self._fresh.restore()
        for interface in interfaces.values():
            self._fresh.take(self._announcer.add(interface, is_new=False).ips)
        try:
            self._open = await self._load(interfaces)
            await self._declare()
        except ValueError as error:
            logger.warning(
                "%s. Keeping the existing flows until a controller has sent the holds again", error
            )
            self._open = {
                name: HeldPod(each.name, self._new_claim(each, held=True))
                for name, each in interfaces.items()
            }
            self._loop.trigger()
        self._send()

    async def _load(self, interfaces: dict[str, PodInterface]) -> dict[str, HeldPod]:
        """Return the stored claims of these containers. Raises ValueError.

        All are checked before any is declared: withdrawing a flow also deletes the previous agent's.
        """
        ports = {each.name: each for each in interfaces.values()}
        build, found = self._programmer.builder(Category.NETWORK_POLICY), {}
        for entry in await self._file.load():
            claim = entry.claim
            if (interface := interfaces.get(claim.container) or ports.get(entry.port)) is None:
                continue
            try:
                expected = self._new_claim(interface, version=claim.version, fresh=claim.fresh, held=True)
                entry.claim = replace(claim, node_port_local=expected.node_port_local)
                if (entry.port, entry.claim) != (interface.name, expected):
                    raise ValueError("it does not match the Pod's interface")
                async for _ in paced(hold_flows(build, claim.ips, entry.holds or ())):
                    pass
            except ValueError as error:
                pod = "/".join(interface.key)
                raise ValueError(
                    f"Failed to read {self._file.path}: the entry of Pod {pod}: {error}"
                ) from error
            found[claim.container] = entry
        return found

    def start(self, supervisor: Supervisor) -> None:
        self._agent.local_pods.add(self._announcer.pods)
        supervisor.start("pod-announcements", self._announcer.queue.run)
        supervisor.start("pod-holds", self._loop.run)
        supervisor.start("fresh-addresses", self._fresh.loop.run)

    async def wait_synced(self) -> None:
        """Wait until the holds of all running Pods are known and declared."""
        await self._until(lambda: all(_is_decided(each) for each in self._open.values() if each.claim.held))
        await self._declare()

    # --- called by CNI ADD ---

    def preferred(self) -> Collection[str]:
        return () if self._agent.policies.connected else frozenset(self._fresh.addresses)

    def is_fresh(self, interface: PodInterface) -> bool:
        if interface.container_id in self._admitted or not _is_primary(interface):
            return True
        listed = self._fresh.addresses.issuperset(announced_addresses(interface))
        return self._was_fresh.get(interface.container_id, listed)

    def announce(self, interface: PodInterface) -> None:
        if _is_primary(interface) and self._agent.policies.connected:
            self._take(interface)

    def withdraw(self, interface: PodInterface) -> None:
        if not _is_primary(interface):
            return
        self._announcer.remove(interface)
        self._was_fresh.pop(interface.container_id, None)
        self._admitted.discard(interface.container_id)
        self._close(interface.container_id)
        self._fresh.refill()

    async def admit(self, interface: PodInterface, *, offline: bool) -> None:
        if not _is_primary(interface) or interface.container_id in self._admitted:
            return
        sandbox = self._take(interface)
        try:
            await self._fresh.save_without(sandbox.ips)
            if not offline and self._channel.supported:
                await self._claim(interface, sandbox)
        except TimeoutError:
            raise _retry(interface, "antrea-controller has not confirmed its addresses in time") from None
        except OSError as error:
            raise _retry(interface, f"writing to {self._file.path.parent} failed: {error}") from error
        self._admitted.add(interface.container_id)

    def _take(self, interface: PodInterface) -> Sandbox:
        sandbox = self._announcer.add(interface, is_new=True)
        self._was_fresh.setdefault(sandbox.container, self._fresh.take(sandbox.ips))
        return sandbox

    def _new_claim(
        self, interface: PodInterface, *, version: int = 0, fresh: bool = False, held: bool = False
    ) -> Claim:
        settings = self._agent.settings  # all agents have the same NodePortLocal range
        custom = settings.config.node_port_local.custom_range(settings.gates)
        ips = announced_addresses(interface)
        return Claim(interface.container_id, *interface.key, ips, version, fresh, held, custom)

    async def _claim(self, interface: PodInterface, sandbox: Sandbox) -> None:
        timeout = self._agent.settings.config.policy_wait_timeout
        with suppress(TimeoutError):  # without a version, the Pod is held until kubelet has reported it
            await wait_for(self._until(lambda: bool(sandbox.version or sandbox.error)), timeout)
        if sandbox.error == NO_POD and not interface.pod_uid:
            return  # kubelet did not create this container, so no rule selects it
        claim = self._new_claim(interface, version=sandbox.version, fresh=self.is_fresh(interface))
        entry = self._open.setdefault(claim.container, HeldPod(interface.name, claim))
        self._send()
        async with asyncio.timeout(timeout + longest_wait(self._channel.cluster_size())):
            await self._until(lambda: _is_decided(entry))
            if entry.refusal:
                raise _retry(interface, entry.refusal)
            await self._channel.wait_realized(entry.claim.version)
        if not entry.holds:
            self._close(claim.container)
            return
        logger.warning(
            "Pod %s/%s starts with holds, because these Nodes have not confirmed its addresses: %s",
            *interface.key,
            ", ".join(entry.nodes[:10]),
        )
        entry.claim = replace(entry.claim, held=True)
        self._send()
        await self._declare()
        await self._save()

    # --- events ---

    def _on_announced(self, sandbox: Sandbox) -> None:
        entry = self._open.get(sandbox.container)
        if entry is not None and sandbox.version and not entry.claim.version:
            entry.claim, entry.refusal = replace(entry.claim, version=sandbox.version), ""
            self._send()
        self._wake()

    def _on_message(self, message: object) -> None:
        if not isinstance(message, Decision):
            return
        entry = self._open.get(message.container)
        if entry is None or entry.claim.version != message.version:
            return
        entry.refusal = message.refusal
        if not message.refusal:  # a running Pod keeps its holds after a refusal
            entry.holds = message.holds
        if entry.claim.held:
            self._loop.trigger_now()
        self._wake()

    def _on_controller(self) -> None:
        self._announcer.resync()
        self._fresh.refill()
        for entry in self._open.values() if not self._channel.supported else ():
            self._on_message(
                Decision(entry.claim.container, entry.claim.version)
            )  # nothing else would end it

    def _on_interface(self, change: InterfaceChange) -> None:
        if change.old is not None and (
            change.new is None or change.new.container_id != change.old.container_id
        ):
            self.withdraw(change.old)

    def _close(self, container: str) -> None:
        if (entry := self._open.pop(container, None)) is not None:
            self._send()
            self._wake()
            if entry.claim.held:
                self._loop.trigger_now()

    def _send(self) -> None:
        self._channel.send(Claims(tuple(each.claim for each in self._open.values())))

    def _wake(self) -> None:
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()

    async def _until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            await self._changed.wait()

    # --- the flows and the file ---

    async def _reconcile(self) -> None:
        released = [each.claim for each in self._open.values() if each.claim.held and each.holds == ()]
        await self._declare()
        await self._programmer.commit()
        for claim in released:
            logger.info("Pod %s/%s has no holds any more", claim.namespace, claim.name)
            self._close(claim.container)
        await self._save()

    async def _declare(self) -> None:
        async with self._declaring:
            wanted = {each.port: each for each in self.held}
            for port in self._declared.keys() - wanted.keys():
                self._programmer.remove_owner(f"hold/{port}")
                del self._declared[port]
            build = self._programmer.builder(Category.NETWORK_POLICY)
            for port, entry in wanted.items():
                if (holds := entry.holds or ()) is not self._declared.get(port):
                    flows = {
                        each.key: each async for each in paced(hold_flows(build, entry.claim.ips, holds))
                    }
                    self._programmer.set_flows(f"hold/{port}", list(flows.values()))
                    self._declared[port] = holds

    async def _save(self) -> None:
        await self._file.save(lambda: [each for each in self._open.values() if each.claim.held])


def _is_primary(interface: PodInterface) -> bool:
    return interface.ifname == PRIMARY and bool(interface.ips)


def _is_decided(entry: HeldPod) -> bool:
    return entry.holds is not None or bool(entry.refusal)


def _retry(interface: PodInterface, reason: str) -> CNIError:
    return CNIError(TRY_AGAIN_LATER, f"Pod {'/'.join(interface.key)} cannot start yet: {reason}")
