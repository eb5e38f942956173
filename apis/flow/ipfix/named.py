"""Represent flow records by IPFIX element name, for JSON collectors and /flowrecords."""

from __future__ import annotations

import functools
from collections.abc import Callable
from operator import attrgetter
from typing import Any

import msgspec

from apis.flow.ipfix.templates import Templates
from apis.flow.record import Flow

_NO_ADDRESS = {"ipv4": "0.0.0.0", "ipv6": "::"}


def named(flow: Flow, templates: Templates) -> msgspec.Struct:
    return _converter(templates, ":" in flow.destination_ip, flow.app_protocol_name != "")(flow)


@functools.cache
def _converter(templates: Templates, ipv6: bool, layer7: bool) -> Callable[[Flow], msgspec.Struct]:
    elements = sorted(templates.elements(ipv6, layer7))
    shape = msgspec.defstruct("Record", [(e.name, Any) for e in elements], gc=False)
    values = attrgetter(*(e.field for e in elements))
    addresses = [(e.name, _NO_ADDRESS[e.type]) for e in elements if e.type in _NO_ADDRESS]

    def convert(flow: Flow) -> msgspec.Struct:
        record = shape(*values(flow))
        for name, none in addresses:
            if none[1] not in getattr(record, name):  # empty, or of the other family
                setattr(record, name, none)
        return record

    return convert
