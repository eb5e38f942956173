"""The network policy audit log: one line per logged packet, in the format of Antrea v2.7.

    <date> <time> <table> <policy> <rule> <Ingress|Egress> <Allow|Drop|Reject|Pass> <OpenFlow priority>
    <namespace/pod> <source> <port> <destination> <port> <protocol> <length> <log label>

Missing values are ``<nil>``. Each allowed connection has its own line. Other identical lines within a second
are merged, and get a suffix such as ``[3 packets in 1.0002s]``. The fields of ``audit_names`` follow. Staged
rules log ``WouldAllow``, ``WouldDrop`` and ``WouldReject``.
"""

from __future__ import annotations

import asyncio
import functools
import itertools
import math
import time
from collections.abc import Callable, Mapping

import msgspec

from agent.core.interfaces import InterfaceStore
from agent.core.packets.audit_names import AuditNameResolver
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.openflow.codec.fields import PROTO_TCP, PROTO_UDP
from agent.datapath.openflow.packetins import labelled_namespace
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline.packet_in_flows import Disposition
from agent.datapath.pipeline.rule_info import RuleInfo
from agent.datapath.pipeline.staged_flows import ISOLATION
from agent.net.model import IPAddress
from agent.net.packet import NAMES, Packet, address

NIL = "<nil>"
GATHER = 1.0  # seconds
AT_ONCE = 2000  # lines written before yielding to the event loop
_WITH_PORTS = (PROTO_TCP, PROTO_UDP)
_WORDS = {disposition: disposition.name.capitalize() for disposition in Disposition}


class _Line(msgspec.Struct, gc=False):
    columns: str
    decider: str  # policy and rule
    source: IPAddress
    destination: IPAddress
    first: float = 0.0  # time of the first packet
    count: int = 0
    namespace: str = ""  # of the policy


class AuditLog:
    """Formats and deduplicates audit lines, and passes them to ``naming``. ``tables`` maps table IDs to
    names; ``rule`` looks up a conjunction ID. Start ``run`` under a supervisor.
    """

    def __init__(
        self,
        tables: Mapping[int, str],
        interfaces: InterfaceStore,
        rule: Callable[[int], RuleInfo | None],
        naming: AuditNameResolver,
        clock: Callable[[], float] = time.monotonic,
        admit: Callable[[str, int], bool] = lambda *_: True,
    ) -> None:
        """Create the log. ``admit(namespace, size)`` returns whether a line fits the Namespace's quota."""
        self._admit = admit
        self._tables = tables
        self._interfaces = interfaces
        self._rule = rule
        self._naming = naming
        self._clock = clock
        self._gathering: dict[tuple[str, str], _Line] = {}  # by columns and decider
        self._work = asyncio.Event()

    def log(self, event: PacketIn, registers: list[int], packet: Packet, staged: bool = False) -> None:
        """Log a packet. Raises ValueError if its rule is unknown."""
        disposition = Disposition(r.DISPOSITION.read(registers))
        line = self._line(event, registers, packet, disposition, staged)
        if disposition is Disposition.ALLOW:
            self._write(line)
            return
        line.first = self._clock()
        self._gathering.setdefault((line.columns, line.decider), line).count += 1
        self._work.set()

    def _write(self, line: _Line, repeated: str = "") -> None:
        text = f"{_now()} {line.columns}{repeated} {line.decider}"
        if not line.namespace or self._admit(line.namespace, len(text)):
            self._naming.write(text, line.source, line.destination)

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
        return _Line(columns, decider, source, destination, namespace=labelled_namespace(event))

    def _decision(
        self, registers: list[int], ingress: bool, disposition: Disposition, staged: bool
    ) -> RuleInfo | None:
        """Return the deciding rule, or None if the Pod is isolated and no rule allows the packet."""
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

    # --- deduplication ---

    async def run(self) -> None:
        while True:
            await self._work.wait()
            self._work.clear()
            while self._gathering:
                first = next(iter(self._gathering.values())).first
                await asyncio.sleep(max(0.0, first + GATHER - self._clock()))
                self.flush(self._clock() - GATHER)

    def flush(self, until: float = math.inf) -> bool:
        """Write a batch of the lines buffered before ``until``. Return whether more may be due."""
        now = self._clock()
        for key, line in list(itertools.islice(self._gathering.items(), AT_ONCE)):
            if line.first > until:
                return False
            del self._gathering[key]
            repeated = f" [{line.count} packets in {_duration(now - line.first)}]" if line.count > 1 else ""
            self._write(line, repeated)
        return bool(self._gathering)


def _duration(seconds: float) -> str:
    """Format a duration of a few seconds as Go does."""
    return f"{seconds:.9f}".rstrip("0").rstrip(".") + "s"


def _now() -> str:
    now = time.time()
    return f"{_second(int(now))}.{int(now % 1 * 1_000_000):06d}"


@functools.lru_cache(maxsize=2)
def _second(now: int) -> str:
    return time.strftime("%Y/%m/%d %H:%M:%S", time.localtime(now))
