"""The audit log of network policies: a line for each packet that a rule wants to be logged (Antrea v2.7).

    <date> <time> <table> <policy> <rule> <Ingress|Egress> <Allow|Drop|Reject|Pass> <OpenFlow priority>
    <namespace/pod> <source> <port> <destination> <port> <protocol> <length> <log label>

What is not known or does not apply is ``<nil>``. Allowed connections have a line each. Equal lines about
other packets are gathered for a second and become one, which has ``[3 packets in 1.0002s]`` there.
The names of agent.packets.naming follow. Staged rules say ``WouldAllow``, ``WouldDrop`` and ``WouldReject``.
"""

from __future__ import annotations

import asyncio
import functools
import itertools
import math
import time
from collections.abc import Callable, Mapping

import msgspec

from agent.interfaces import InterfaceStore
from agent.model import IPAddress
from agent.openflow.codec.events import PacketIn
from agent.openflow.codec.fields import PROTO_TCP, PROTO_UDP
from agent.packets.naming import Naming
from agent.packets.packet import NAMES, Packet, address
from agent.pipeline import registers as r
from agent.pipeline.staged_flows import ISOLATION
from agent.pipeline.telling import Disposition
from agent.pipeline.told import ToldRule

NIL = "<nil>"
GATHER = 1.0  # seconds
AT_ONCE = 2000  # lines written before other tasks get their turn
_WITH_PORTS = (PROTO_TCP, PROTO_UDP)
_WORDS = {disposition: disposition.name.capitalize() for disposition in Disposition}


class _Line(msgspec.Struct, gc=False):
    columns: str
    decider: str  # policy and rule
    source: IPAddress
    destination: IPAddress
    first: float = 0.0  # when it began to gather
    count: int = 0


class AuditLog:
    """``tables``: names by number; ``rule``: the rule of a conjunction id; ``naming`` takes the lines.
    ``run`` belongs to a supervisor."""

    def __init__(
        self,
        tables: Mapping[int, str],
        interfaces: InterfaceStore,
        rule: Callable[[int], ToldRule | None],
        naming: Naming,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._tables = tables
        self._interfaces = interfaces
        self._rule = rule
        self._naming = naming
        self._clock = clock
        self._gathering: dict[tuple[str, str], _Line] = {}  # by columns and decider
        self._work = asyncio.Event()

    def log(self, event: PacketIn, registers: list[int], packet: Packet, staged: bool = False) -> None:
        """One packet. Raises ValueError for one that no rule can be found for."""
        disposition = Disposition(r.DISPOSITION.read(registers))
        line = self._line(event, registers, packet, disposition, staged)
        if disposition is Disposition.ALLOW:
            self._write(line)
            return
        line.first = self._clock()
        self._gathering.setdefault((line.columns, line.decider), line).count += 1
        self._work.set()

    def _write(self, line: _Line, repeated: str = "") -> None:
        self._naming.write(f"{_now()} {line.columns}{repeated} {line.decider}", line.source, line.destination)

    def _line(
        self, event: PacketIn, registers: list[int], packet: Packet, disposition: Disposition, staged: bool
    ) -> _Line:
        number = r.PACKET_IN_TABLE.read(registers) or event.table
        table = self._tables.get(number, str(number))
        ingress = "Ingress" in table
        source, source_text = address(packet.source)
        destination, destination_text = address(packet.destination)
        pod = self._interfaces.by_ip(destination if ingress else source)
        has_ports = packet.protocol in _WITH_PORTS
        told = self._decision(registers, ingress, disposition, staged)
        if told is None:
            policy, rule, priority, label = "K8sNetworkPolicy", NIL, NIL, NIL
            isolating = self._naming.isolating(pod, ingress, staged) if pod is not None else ""
            decider = f"policy={isolating or NIL} rule={NIL}"
        else:
            policy, rule, priority, label = (
                told.policy,
                told.name or NIL,
                str(told.priority),
                told.label or NIL,
            )
            decider = f"policy={policy} rule={told.name or self._naming.rule(told.id) or NIL}"
        columns = " ".join(
            (
                table,
                policy,
                rule,
                "Ingress" if ingress else "Egress",
                f"Would{_WORDS[disposition]}" if staged else _WORDS[disposition],
                priority,
                f"{pod.namespace}/{pod.pod}" if pod is not None else NIL,
                source_text,
                str(packet.source_port) if has_ports else NIL,
                destination_text,
                str(packet.destination_port) if has_ports else NIL,
                NAMES.get(packet.protocol, "UnknownProtocol"),
                str(packet.length),
                label,
            )
        )
        return _Line(columns, decider, source, destination)

    def _decision(
        self, registers: list[int], ingress: bool, disposition: Disposition, staged: bool
    ) -> ToldRule | None:
        """The rule that has decided; None: the pod is isolated, and no rule allows it."""
        if staged:
            number = r.STAGED_RULE.read(registers)
            if number & ISOLATION:
                return None
        elif disposition in (Disposition.DROP, Disposition.REJECT):
            if not r.DENIED.read(registers):
                return None
            number = r.DENIED_CONJUNCTION.read(registers)
        else:
            number = (r.INGRESS_CONJUNCTION if ingress else r.EGRESS_CONJUNCTION).read(registers)
        rule = self._rule(number)
        if rule is None:
            raise ValueError(f"no rule that is to be logged has the conjunction id {number}")
        return rule

    # --- lines that are gathered ---

    async def run(self) -> None:
        while True:
            await self._work.wait()
            self._work.clear()
            while self._gathering:
                first = next(iter(self._gathering.values())).first
                await asyncio.sleep(max(0.0, first + GATHER - self._clock()))
                self.tell(self._clock() - GATHER)

    def tell(self, until: float = math.inf) -> bool:
        """Writes lines that began to gather until then, in that order. Whether there may be more of them."""
        now = self._clock()
        for key, line in list(itertools.islice(self._gathering.items(), AT_ONCE)):
            if line.first > until:
                return False
            del self._gathering[key]
            repeated = f" [{line.count} packets in {_duration(now - line.first)}]" if line.count > 1 else ""
            self._write(line, repeated)
        return bool(self._gathering)


def _duration(seconds: float) -> str:
    """As Go prints one of a second or a few."""
    return f"{seconds:.9f}".rstrip("0").rstrip(".") + "s"


def _now() -> str:
    now = time.time()
    return f"{_second(int(now))}.{int(now % 1 * 1_000_000):06d}"


@functools.lru_cache(maxsize=2)
def _second(now: int) -> str:
    return time.strftime("%Y/%m/%d %H:%M:%S", time.localtime(now))
