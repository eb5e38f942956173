"""Add up the packets that Suricata has rejected or dropped, from the counters on its command socket."""

from __future__ import annotations

from collections import Counter

import msgspec

from agent.core.suricata.process import Refusal, Suricata
from apis.antrea.drops import DropReason
from runtime import log

logger = log.get(__name__)


class _Verdicts(msgspec.Struct, frozen=True):
    rejected: int = 0
    blocked: int = 0


class _Capture(msgspec.Struct, frozen=True):
    kernel_drops: int = 0  # Suricata's receive buffer was full


class _Counters(msgspec.Struct, frozen=True):
    ips: _Verdicts = _Verdicts()
    capture: _Capture = _Capture()


class SuricataDrops:
    def __init__(self) -> None:
        self.totals = Counter[DropReason]()
        self._last: Counter[DropReason] | None = None

    def note_new_process(self) -> None:
        """Count from zero. An adopted process counts from its first reading instead."""
        self._last = Counter()

    async def read(self, suricata: Suricata) -> None:
        """Update the totals. Raises SuricataError and OSError, but not for missing counters."""
        try:
            counters = msgspec.convert(await suricata.command("dump-counters"), _Counters)
        except (Refusal, msgspec.ValidationError) as error:
            # It has only just started, or its runner is of a release that does not enable the counters.
            logger.log(log.V(2), "Failed to read the drop counters of Suricata: %s", error)
            return
        found = Counter[DropReason]()
        found[DropReason.LAYER7_REJECT] = counters.ips.rejected
        found[DropReason.LAYER7_DROP] = counters.ips.blocked + counters.capture.kernel_drops
        if self._last is not None:
            self.totals += found - self._last
        self._last = found
