"""Let OVS know whether the agent can release DNS responses, so that they need not wait for an absent one.

The agent keeps a tap device on the bridge open, and answers OVS's BFD packets on it. The port is live only
while both hold: the kernel removes the carrier when the process dies, and BFD times out when it hangs. Flows
test the port (``packet_in_flows.dns_bypass_flows``), so a restart changes none of them.

The port exists only while an FQDN rule that denies nothing applies to a Pod of this Node. Until it works,
those flows are left out, and all responses wait.
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import struct
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

from pyroute2 import IPRoute

from agent.datapath.ovs import commands
from agent.datapath.ovs.database import DatabaseError
from agent.datapath.ovs.ports import LIVENESS, LIVENESS_OFPORT, TYPE, UNFLOODED
from agent.datapath.pipeline import packet_in_flows
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.client import ProgrammerError
from agent.datapath.pipeline.cookies import Category
from agent.datapath.ports import close_port
from agent.datapath.switch import BaseSwitch
from agent.host import veth
from agent.host.gateway import link_index
from agent.host.netlink import Netlink
from agent.net import bfd
from agent.net.model import PolicyRule
from runtime.backoff import Backoff
from runtime.health import Severity
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

LINK = "antrea-live0"
TIMEOUT = 10.0  # seconds for OVS to open the port, and again for the BFD session
HELLO_PERIOD = 0.05  # seconds; OVS's response is lost until the kernel has activated the link
DRAIN = 0.2  # seconds at shutdown for OVS to stop pausing responses, and for the agent to release the last
_OWNER = "dns-bypass"
_TUNSETIFF, _TUNSETPERSIST, _IFF_TAP, _IFF_NO_PI = 0x400454CA, 0x400454CB, 0x2, 0x1000


class LivenessPort:
    """Reconciles the port and its flows. Create it before the first rule is set."""

    def __init__(self, switch: BaseSwitch, host: Netlink) -> None:
        self._bridge, self._programmer, self._host = switch.bridge, switch.programmer, host
        self._rules: set[str] = set()  # those that need the port
        self._synced = False  # whether ``_rules`` is complete
        self._tap: int | None = None  # the descriptor
        self._hello: asyncio.TimerHandle | None = None
        self._last_reply = b""
        self._loop = ReconcileLoop(
            "liveness-port",
            self._reconcile,
            expected=(OSError, LookupError, DatabaseError, ProgrammerError),
            backoff=Backoff(1, 60),
            severity=Severity.WARNING,
        )
        switch.policies.rule_listeners.append(self._on_rule)
        switch.when_back("the liveness port", self._repeat_reply)
        if self._bridge.port(LINK) is not None:
            self._declare_flows()

    def start(self, supervisor: Supervisor, wait_synced: Callable[[], Awaitable[None]]) -> None:
        """Call it once the agent can realize rules. ``wait_synced`` waits until all rules are declared."""

        async def allow_removal() -> None:
            await wait_synced()
            self._synced = True
            self._loop.trigger()

        child = supervisor.child("liveness")  # it closes while the agent still handles responses
        child.start("port", self._loop.run)
        child.start("synced", allow_removal)
        child.on_close("the liveness port", self._leave)
        self._bridge.database.subscribe(self._on_database)

    def _on_rule(self, rule_id: str, rule: PolicyRule | None, _: int | None) -> None:
        needed = bool(self._rules)
        if rule is not None and rule.asking and not packet_in_flows.always_holds_dns(rule):
            self._rules.add(rule_id)
        else:
            self._rules.discard(rule_id)
        if needed != bool(self._rules):
            self._loop.trigger()

    def _on_database(self) -> None:
        if self._rules and not self._is_live():
            self._loop.trigger()

    def _is_live(self) -> bool:
        row = self._bridge.database.find("Interface", LINK)
        return row is not None and row["bfd_status"].get("forwarding") == "true"

    async def _reconcile(self) -> None:
        if self._rules or (not self._synced and self._bridge.port(LINK) is not None):
            try:
                await self._ensure()
            except Exception:
                await self._remove_flows()  # OVS would take this agent for absent
                raise
            self._declare_flows()
            await self._programmer.commit()
        elif self._synced:
            await self._remove_flows()
            self._detach()
            await close_port(self._bridge, LINK)
            await self._host.run(partial(veth.delete, host_name=LINK))

    async def _ensure(self) -> None:
        if not await self._host.run(lambda ipr: ipr.link_lookup(ifname=LINK)):
            self._detach()
            await close_port(self._bridge, LINK)
        if self._tap is None:
            self._tap = _open_tap()
            asyncio.get_running_loop().add_reader(self._tap, self._respond)
            self._greet()
        await self._host.run(self._configure)
        columns = {"type": "", "ofport_request": [LIVENESS_OFPORT], "bfd": {"enable": "true"}}
        await self._bridge.database.transact(
            commands.ensure_port(self._bridge.name, LINK, columns, {TYPE: LIVENESS}, UNFLOODED)
        )
        if (await self._bridge.wait_ofport(LINK, TIMEOUT)).ofport != LIVENESS_OFPORT:
            raise DatabaseError(f"Another port has the number {LIVENESS_OFPORT}, which {LINK} needs.")
        await self._bridge.database.wait_for(f"a BFD session on {LINK}", self._is_live, TIMEOUT)

    def _configure(self, ipr: IPRoute) -> None:
        # OVS gives the bridge's internal ports the lowest MTU of the others.
        ipr.link("set", index=link_index(ipr, LINK), mtu=self._programmer.node.mtu)
        veth.reserve_for_ovs(ipr, LINK)

    def _declare_flows(self) -> None:
        if t.ANTREA_POLICY_INGRESS_RULE in self._programmer.layout:
            build, metered = self._programmer.builder(Category.NETWORK_POLICY), self._programmer.node.meters
            flows = packet_in_flows.dns_bypass_flows(build, LIVENESS_OFPORT, metered)
            self._programmer.set_flows(_OWNER, list(flows))

    async def _remove_flows(self) -> None:
        if self._programmer.flows(_OWNER):
            self._programmer.remove_owner(_OWNER)
            await self._programmer.commit()

    # --- the BFD session ---

    def _greet(self) -> None:
        """Ask OVS for a packet until one arrives. Its own next one can take a second."""
        self._send(bfd.HELLO)
        self._hello = asyncio.get_running_loop().call_later(HELLO_PERIOD, self._greet)

    def _respond(self) -> None:
        assert self._tap is not None
        try:
            response = bfd.reply(os.read(self._tap, 2048))
        except BlockingIOError:
            return
        except OSError:  # another process has deleted the link
            self._detach()
            self._loop.trigger()
            return
        if response is not None:
            self._stop_greeting()
            self._send(response)
            self._last_reply = response

    async def _repeat_reply(self) -> None:
        """A restarted ovs-vswitchd drops the replies that arrive before its flows are restored."""
        self._send(self._last_reply)

    def _send(self, frame: bytes) -> None:
        if self._tap is not None:
            with suppress(OSError):  # the link is down, which ends the session
                os.write(self._tap, frame)

    def _stop_greeting(self) -> None:
        if self._hello is not None:
            self._hello.cancel()
            self._hello = None

    def _detach(self) -> None:
        self._stop_greeting()
        if self._tap is not None:
            asyncio.get_running_loop().remove_reader(self._tap)
            os.close(self._tap)
            self._tap = None

    async def _leave(self) -> None:
        if self._tap is not None:
            self._send(bfd.GOODBYE)  # the kernel can take a second to report the lost carrier
            self._detach()
            await asyncio.sleep(DRAIN)


def _open_tap() -> int:
    """Attach to the tap device, creating it if necessary. It outlives the descriptor. Raises OSError."""
    descriptor = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    try:
        fcntl.ioctl(descriptor, _TUNSETIFF, struct.pack("16sH22x", LINK.encode(), _IFF_TAP | _IFF_NO_PI))
        fcntl.ioctl(descriptor, _TUNSETPERSIST, 1)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor
