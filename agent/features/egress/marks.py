"""Allocate marks and numbers to Egress IPs. They are persisted, so restarts change no flow or rule."""

from __future__ import annotations

import zlib
from collections.abc import Collection
from ipaddress import ip_address
from itertools import chain

from agent.datapath.pipeline.client import ConjunctionIds
from agent.datapath.pipeline.registers import EGRESS_NUMBERS
from agent.features.egress.model import LocalIP
from agent.net.wellknown import EGRESS_MARKS
from runtime import log

logger = log.get(__name__)

MARKS_FILE = "egress-marks"  # in the run directory


class Marks(ConjunctionIds):
    """Allocates a persistent packet mark for each Egress IP, keyed by the IP as a string."""

    subject = "marks of Egress IPs"
    numbers = EGRESS_MARKS
    resting = 0

    def others(self, ips: Collection[LocalIP]) -> list[LocalIP]:
        """Return the IPs outside ``ips`` that still have a mark. Flows may still use those marks."""
        here = {str(local.ip) for local in ips}
        return [LocalIP(ip_address(ip), mark) for ip, mark in self._ids.items() if ip not in here]


class AddressNumbers(ConjunctionIds):
    """Allocates the numbers by which connections remember their Egress IP, keyed by ``Egress.key``.

    A number is the key's hash, or the next free one. So if the file is lost, nearly all stay the same.
    """

    subject = "numbers of Egress IPs"
    numbers = EGRESS_NUMBERS
    _exhausted = False

    def get_or_zero(self, key: str) -> int:
        if key not in self and len(self) < len(self.numbers):
            start, used = zlib.crc32(key.encode()) % len(self.numbers), set(self._ids.values())
            self._assign(key, next(n for n in chain(self.numbers[start:], self.numbers) if n not in used))
            self._free.clear()  # only ``get`` needs it
        elif key not in self and not self._exhausted:
            self._exhausted = True
            logger.error(
                "Skipping %s: all %s are in use. Select this Node's Pods with fewer egressIPs",
                key,
                self.subject,
            )
        return self._ids.get(key, 0)
