"""Every field of every kind, with its limits and defaults, as Antrea v2.7 has them: fields.txt."""

from __future__ import annotations

from copy import deepcopy
from pathlib import Path

import pytest

from openapi.definitions import DEFINITIONS
from tests.openapi.outline import blocks, outline

BLOCKS = blocks((Path(__file__).parent / "fields.txt").read_text())
# Shapes that occur again and again have a name; kinds have versions after it.
SHAPES = {heading: body for heading, body in BLOCKS.items() if " " not in heading}
EXPECTED = {
    (kind, version): body
    for (kind, _, versions), body in ((heading.partition(" "), body) for heading, body in BLOCKS.items())
    for version in versions.split()
}
SCHEMAS = {
    (definition.kind, version.name): deepcopy(version.schema)
    for definition in DEFINITIONS
    for version in definition.versions
}
# These fields are additions to upstream's.
_RESULT = SCHEMAS["Traceflow", "v1beta1"]["properties"]["status"]["properties"]["results"]["items"]
del _RESULT["properties"]["observations"]["items"]["properties"]["details"]
_CAPTURE = SCHEMAS["PacketCapture", "v1alpha1"]["properties"]["status"]["properties"]
del _CAPTURE["numberDropped"], _CAPTURE["nodeName"]
for _version in ("v1beta1", "v1alpha2"):
    _SPEC, _STATUS = (
        SCHEMAS["Egress", _version]["properties"][key]["properties"] for key in ("spec", "status")
    )
    del _SPEC["destinations"], _SPEC["strictEnforcement"], _STATUS["assignments"], _STATUS["allocatedIPs"]
    del _STATUS["cloudRefusedIPs"]
    del SCHEMAS["IPPool", _version]["properties"]["status"]["properties"]["releasedIPs"]


@pytest.mark.parametrize(("kind", "version"), SCHEMAS)
def test_fields(kind: str, version: str) -> None:
    assert outline(SCHEMAS[kind, version], SHAPES) == EXPECTED[kind, version]


def test_no_kind_is_missing() -> None:
    assert set(EXPECTED) == set(SCHEMAS)
