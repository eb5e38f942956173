"""Decode the IPFIX messages of one transport session into records, with the exporter's templates."""

from __future__ import annotations

import struct

from apis.flow.ipfix.compiler import Field, Reader, reader
from apis.flow.ipfix.elements import BY_ID, FIRST_TEMPLATE, HEADER, PAIR, TEMPLATE_SET, VERSION
from apis.flow.record import Flow
from apis.flow.values import MalformedError

MAX_TEMPLATES = 16  # in a session
MAX_FIELDS = 128  # in a template


class TemplateError(MalformedError):
    """A template that is refused, or records without a template."""


def message_length(data: bytes, at: int = 0) -> int:
    """Read a message's length from its header. Raises MalformedError; the stream is then unusable."""
    version, length = PAIR.unpack_from(data, at)
    if version != VERSION or length < HEADER.size:
        raise MalformedError(f"this is not IPFIX (version {version}, length {length})")
    return int(length)


class Decoder:
    """Decodes one session's messages. Unknown elements are skipped, and missing ones leave fields empty."""

    def __init__(self, exporter: str = "") -> None:
        self.exporter = exporter
        self._readers: dict[tuple[int, int], Reader] = {}

    def decode(self, message: bytes) -> list[Flow]:
        """Return a message's records. Raises MalformedError, which does not affect later messages."""
        flows: list[Flow] = []
        learned = 0
        try:
            version, length, _, _, domain = HEADER.unpack_from(message)
            if version != VERSION or length != len(message):
                raise MalformedError(f"a message of {len(message)} bytes states {message_length(message)}")
            at = HEADER.size
            while at < length:
                set_id, size = PAIR.unpack_from(message, at)
                if not 4 <= size <= length - at:
                    raise MalformedError(f"a set states {size} bytes, and {length - at} are left")
                body = message[at + 4 : at + size]
                at += size
                if read := self._readers.get((domain, set_id)):
                    read(body, domain, self.exporter, flows)
                elif set_id >= FIRST_TEMPLATE:
                    raise TemplateError(f"template {set_id} was not sent, or was refused")
                while set_id == TEMPLATE_SET and any(body):  # zeros are padding
                    if (learned := learned + 1) > MAX_TEMPLATES:
                        raise TemplateError(f"a message has more than {MAX_TEMPLATES} templates")
                    body = self._learn(domain, body)
        except (IndexError, struct.error):
            raise MalformedError("a message ends in the middle of a record") from None
        return flows

    def _learn(self, domain: int, body: bytes) -> bytes:
        """Register or withdraw the first IPFIX template in ``body``, and return the remaining bytes."""
        template, count = PAIR.unpack_from(body)
        self._readers.pop((domain, template), None)
        at = PAIR.size
        fields: list[Field] = []
        for _ in range(count):
            number, length = PAIR.unpack_from(body, at)
            enterprise = struct.unpack_from("!I", body, at + 4)[0] if number & 0x8000 else 0
            at += 8 if number & 0x8000 else 4
            fields.append((BY_ID.get((enterprise, number & 0x7FFF)), length))
        if fields:
            if reason := self._objection(template, fields):
                raise TemplateError(f"template {template} is refused: {reason}")
            self._readers[domain, template] = reader(tuple(fields))
        elif template == TEMPLATE_SET:  # withdraws all
            self._readers = {key: read for key, read in self._readers.items() if key[0] != domain}
        return body[at:]

    def _objection(self, template: int, fields: list[Field]) -> str:
        if template < FIRST_TEMPLATE:
            return "its number is reserved"
        if len(fields) > MAX_FIELDS:
            return f"it has more than {MAX_FIELDS} fields"
        if len(self._readers) >= MAX_TEMPLATES:
            return f"the exporter has {MAX_TEMPLATES} already"
        known = [(element, length) for element, length in fields if element]
        for element, length in known:
            shortest = element.length if element.type in ("ipv4", "ipv6", "uuid") else 1
            if not shortest <= length <= element.length:
                return f"{element.name} cannot have {length} bytes"
        if not {"source_ip", "destination_ip"} <= {element.field for element, _ in known}:
            return "it lacks the source's or the destination's address"
        return ""
