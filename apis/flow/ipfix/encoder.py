"""Encode records as the IPFIX messages of one transport session."""

from __future__ import annotations

import struct
from collections.abc import Iterable

import msgspec

from apis.flow.ipfix.compiler import Writer, writer
from apis.flow.ipfix.elements import FIRST_TEMPLATE, HEADER, PAIR, TEMPLATE_SET, VERSION, Element
from apis.flow.ipfix.templates import Templates
from apis.flow.record import Flow

LONGEST = 65507  # fits a datagram too
_OVERHEAD = HEADER.size + PAIR.size


class Encoder:
    """Encodes one set or one template in each message, because upstream's collector reads no more.

    Messages are filled up to ``size`` bytes. A longer record is sent alone, up to ``limit``. Beyond that it
    loses its HTTP requests and labels (``shortened``), or is omitted (``dropped``).
    """

    def __init__(
        self, domain: int, templates: Templates = Templates(), size: int = LONGEST, limit: int = LONGEST
    ) -> None:
        self.shortened = self.dropped = 0
        self._domain = domain
        self._templates = templates
        self._size = min(size, LONGEST) - _OVERHEAD
        self._limit = min(limit, LONGEST) - _OVERHEAD
        self._sequence = 0
        self._announced: dict[int, Writer] = {}

    def refresh_templates(self) -> None:
        """Resend each template before its next record."""
        self._announced.clear()

    def encode(self, flows: Iterable[Flow], now: int) -> list[bytes]:
        messages: list[bytes] = []
        records: list[bytes] = []
        current = room = 0
        for flow in flows:
            ipv6, layer7 = ":" in flow.destination_ip, flow.app_protocol_name != ""
            template = FIRST_TEMPLATE + ipv6 + 2 * layer7
            write = self._announced.get(template)
            if write is None:
                elements = self._templates.elements(ipv6, layer7)
                write = self._announced[template] = writer(elements)
                messages.append(self._message(TEMPLATE_SET, [_template(template, elements)], now))
            record = self._record(write, flow) or self._short_record(write, flow)
            if not record:
                continue
            if template != current or len(record) > room:
                if records:
                    messages.append(self._message(current, records, now))
                records, current, room = [], template, self._size
            records.append(record)
            room -= len(record)
        if records:
            messages.append(self._message(current, records, now))
        return messages

    def _record(self, write: Writer, flow: Flow) -> bytes:
        try:
            record = write(flow)
        except struct.error:
            return b""
        return record if len(record) <= self._limit else b""

    def _short_record(self, write: Writer, flow: Flow) -> bytes:
        short = msgspec.structs.replace(flow, http_vals="", source_pod_labels="", destination_pod_labels="")
        if record := self._record(write, short):
            self.shortened += 1
        else:
            self.dropped += 1
        return record

    def _message(self, set_id: int, records: list[bytes], now: int) -> bytes:
        body = b"".join(records)
        header = HEADER.pack(VERSION, _OVERHEAD + len(body), now, self._sequence, self._domain)
        if set_id != TEMPLATE_SET:
            self._sequence = (self._sequence + len(records)) & 0xFFFFFFFF
        return header + PAIR.pack(set_id, PAIR.size + len(body)) + body


def _template(template: int, elements: tuple[Element, ...]) -> bytes:
    return PAIR.pack(template, len(elements)) + b"".join(
        struct.pack("!HHI", e.id | 0x8000, e.length, e.enterprise)
        if e.enterprise
        else PAIR.pack(e.id, e.length)
        for e in elements
    )
