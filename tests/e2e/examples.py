"""The examples of docs/tasks/policies.md by their names, and what their comments claim."""

from __future__ import annotations

import re
from pathlib import Path

import yaml

DOCS = Path(__file__).parents[2] / "docs"


def blocks(page: str) -> list[str]:
    return re.findall(r"```yaml\n(apiVersion.*?)```", (DOCS / page).read_text(), re.DOTALL)


def claims_of(example: str) -> dict[tuple[str, ...], str]:
    """Allowed or denied, by source, destination and, at layer 7, method."""
    found = re.findall(r"^# (allowed|denied): +(.*)$", example, re.MULTILINE)
    assert {word for word, _ in found} == {"allowed", "denied"}
    return {tuple(ends.split()): word for word, ends in found}


EXAMPLES = {next(yaml.safe_load_all(text))["metadata"]["name"]: text for text in blocks("tasks/policies.md")}
LAYER_7, EXTERNAL_NODE = EXAMPLES.pop("read-only"), EXAMPLES.pop("server")  # these need labs of their own
API_SERVICE, API_ENDPOINTS = EXAMPLES.pop("api-service"), EXAMPLES.pop("api-endpoints")  # and these a cluster
