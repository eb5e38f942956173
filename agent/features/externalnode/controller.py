"""Watch this machine's ExternalNode, redirect its interface through the bridge, and update its status. While
the Kubernetes API is unavailable, use the last known object.
"""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime

import msgspec

from agent.core.context import Agent
from agent.datapath.ovs.database import DatabaseError
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.registers import VIRTUAL_MAC
from agent.features.externalnode import devices
from agent.features.externalnode.boot import STATE_FILE
from agent.features.externalnode.control_plane_bypass import ControlPlaneBypass
from agent.features.externalnode.devices import HOST, Device
from agent.features.externalnode.flows import as_policy_rule, flows
from agent.features.externalnode.redirect import Redirect
from agent.host.nft import NftError
from agent.net.model import PodInterface
from apis.antrea.externalnodes import INTERFACE_READY, ExternalNode, Interface
from apis.kubernetes.meta import Condition
from apiserver.certificates import write_private
from client.errors import ApiError, ConnectionFailed
from client.informer import Informer
from client.reflector import Reflector
from client.resources import EXTERNAL_NODES
from runtime import log
from runtime.backoff import Backoff
from runtime.health import Finding, Incident, Severity
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop, Retry, WorkQueue

logger = log.get(__name__)

RESYNC = 60.0  # seconds between periodic resyncs
PACE = 1.0  # seconds between writes: two machines with one name would overwrite each other without end
GAP = Finding(
    "external-node-gap",
    "Policies were not enforced for a while, because the machine has booted, or another program has deleted "
    "the agent's nftables table.",
    "Install the systemd unit antrea-agent-boot, and make the firewall delete only its own tables.",
    Severity.WARNING,
)


class _Known(msgspec.Struct, frozen=True):
    """The last known ExternalNode, persisted on disk. ``entity`` is empty if there is none."""

    entity: str = ""
    interface: Interface = Interface()
    device: str = ""


class ExternalNodeController:
    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._config = agent.settings.config.external_node
        self._file = agent.settings.run_dir / STATE_FILE
        self._known = _Known()
        self._nodes = Informer("ExternalNode", msgspec.json.Decoder(ExternalNode).decode)
        self._redirect = Redirect(agent.host, agent.switch.bridge)
        self._lifelines = ControlPlaneBypass(lambda: (agent.kube.endpoint.url, *agent.controller.urls))
        self._condition: Condition | None = None
        self.incident = Incident()
        self._reports = WorkQueue(
            self._report,
            name="external-node-status",
            expected=(ApiError, ConnectionFailed),
            complain=_complain,
        )
        programmer = agent.switch.programmer
        build = programmer.builder(Category.EXTERNAL_NODE_CONNECTIVITY)
        programmer.set_flows("external-node", flows(build, self._config.policy_bypass_rules))
        self.bypass_rules = [as_policy_rule(*each) for each in enumerate(self._config.policy_bypass_rules)]

    async def restore(self) -> None:
        try:
            self._known = msgspec.json.decode(await asyncio.to_thread(self._file.read_bytes), type=_Known)
        except FileNotFoundError:
            pass
        except (OSError, ValueError, RecursionError, msgspec.DecodeError) as error:
            logger.warning("Failed to read %s, waiting for the Kubernetes API instead: %s", self._file, error)
        await self._find(self._known)

    def start(self, supervisor: Supervisor) -> None:
        agent = self._agent
        concern = agent.host.watch.follow(self._redirect.concern)
        self._nodes.on_change(concern.notify)
        agent.switch.database.subscribe(lambda: concern.notify(1.0))
        path, name = EXTERNAL_NODES.path(namespace=self._config.namespace), agent.settings.node_name
        reflector = Reflector(agent.kube, path, self._nodes, field_selector=f"metadata.name={name}")
        supervisor.start("external-node-watch", reflector.run)
        supervisor.start("external-node", self._run)
        supervisor.start("external-node-status", self._reports.run)
        supervisor.start("lifelines", lambda: self._lifelines.follow(concern.notify))

    async def _run(self) -> None:
        await self._agent.host.watch.start()
        await self._lifelines.refresh()
        loop = ReconcileLoop("external-node", self._sync, backoff=Backoff(0.2, 10), resync=RESYNC)
        self._redirect.concern.on_change = loop.trigger_now
        await loop.run()

    async def _sync(self) -> None:
        try:
            await self._reconcile()
        except (DatabaseError, NftError, OSError) as error:
            why = str(error) or "something takes too long"
            self._say("RedirectFailed", f"packets cannot be led through Open vSwitch: {why}")
            raise Retry from error

    async def _reconcile(self) -> None:
        wanted, name = self._known, self._agent.node.name
        if node := self._nodes.objects.get(name):
            wanted = _Known(node.entity_name, node.interface, wanted.device)
        elif self._nodes.synced:
            await self._remember(_Known())
            await self._redirect.detach()
            await self._redirect.unblock()
            self._agent.interfaces.remove(HOST.port)
            self._say("NotFound", f"there is no ExternalNode {name}: create it, or correct nodeName")
            return
        elif not wanted.entity:
            return
        device, problem = await self._find(wanted)
        await self._remember(_Known(wanted.entity, wanted.interface, device.name if device else ""))
        if device is None:
            await self._redirect.detach()
            self._say("InterfaceNotFound", f"{problem}: correct spec.interfaces; no policy is enforced")
            return
        was_open = bool(wanted.device) and await self._redirect.is_open()
        await self._redirect.attach(device, [*self._config.policy_bypass_rules, *self._lifelines.rules])
        if was_open:
            logger.warning("%s %s", GAP.cause, GAP.remedy)
            self.incident.report(GAP)
        enforced = f"policies are enforced on {device.name}"
        if problem:
            self._say("InterfaceMismatch", f"{problem}: correct spec.interfaces; {enforced}", enforcing=True)
        else:
            self._say("Attached", enforced, enforcing=True)

    async def _find(self, wanted: _Known) -> tuple[Device | None, str]:
        """Choose the machine's interface and add it to the interface store.

        Return the interface and any mismatch with the ExternalNode. Rules match the OVS port, so they apply
        even if no interface is found. The IPs are for the audit log.
        """
        interface = wanted.interface
        present = await self._agent.host.run(devices.ethernet_devices)
        device, problem = devices.choose(present, interface.name, interface.addresses, wanted.device)
        addresses = {ip for each in ([device] if device else present) for ip in each.addresses}
        self._agent.interfaces.add(
            PodInterface(
                name=HOST.port,
                namespace=self._config.namespace,
                pod=wanted.entity,
                container_id="",
                mac=device.mac if device else VIRTUAL_MAC,
                ips=tuple(sorted(addresses, key=str)),
                ofport=HOST.ofport,
                external=True,
            )
        )
        return device, problem

    async def _remember(self, known: _Known) -> None:
        if known != self._known:
            self._known = known
            try:
                await asyncio.to_thread(write_private, self._file, msgspec.json.encode(known))
            except OSError as error:
                logger.error("%s cannot be written: %s. A restart will need the API", self._file, error)

    def _say(self, reason: str, message: str, *, enforcing: bool = False) -> None:
        """Report the interface's state in the log, the ExternalNode and, unless enforcing, policy
        statuses.
        """
        ready = reason == "Attached"
        condition = Condition(INTERFACE_READY, str(ready), reason=reason, message=message)
        if condition != self._condition:
            (logger.info if ready else logger.warning)("External node: %s", message)
            self._condition = condition
            self._agent.rules.obstacle = "" if enforcing else message
            self._agent.policies.reconsider()
        self._reports.add(self._agent.node.name)

    async def _report(self, name: str) -> None:
        node, condition = self._nodes.objects.get(name), self._condition
        if node is None or condition is None or condition.reason == "NotFound":
            return
        if patch := node.status_patch(condition, datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")):
            path = EXTERNAL_NODES.path(node.metadata.name, node.metadata.namespace, "status")
            await self._agent.kube.patch(path, patch)
            await asyncio.sleep(PACE)


def _complain(name: str, error: Exception) -> None:
    if not (isinstance(error, ApiError) and error.status == 409):  # the controller has written meanwhile
        logger.warning("The status of ExternalNode %s cannot be written: %s", name, error)
