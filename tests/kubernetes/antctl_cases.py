"""What upstream's antctl was recorded to print, as another cluster with the same objects can be compared with
it.

The names of internal policies are the UIDs of their sources, which every cluster gives anew: they are mapped
by namespace and name.
"""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import yaml

from lab.ports import reserve
from tests.computation.test_golden import in_order as multiplied_in_order
from tests.support.gates import with_our_defaults

DATA = Path(__file__).parents[1] / "data" / "antctl"
VERSION = "v2.7.0-unknown"  # of the recorded binaries
_UUID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_TIME = re.compile(r"20\d\d-\d\d-\d\dT\d\d:\d\d:\d\dZ")
# Lines that upstream does not have: where a command works that does not work here; that a list is empty.
ELSEWHERE = re.compile(r"^(Only in .*: kubectl exec .*|No \w+ found\.)\n", re.MULTILINE)

# Cases that follow kubectl instead of upstream: the exit status, and a pattern for the output.
LIKE_KUBECTL: dict[str, tuple[int, str]] = {
    **dict.fromkeys(
        (
            *(
                f"{mode}-get-unavailable-{name}"
                for mode in "rc"
                for name in ("podinterface", "ovsflows", "memberlist", "bgppolicy", "foo")
            ),
            *("c-upgrade-in-pod", "c-mc-in-pod", "fa-mode-networkpolicy"),
        ),
        (1, r'^Error: unknown command "\S+" for "antctl (get|upgrade|mc)"\n'),
    ),
    **{f"{mode}-np-agent-flag": (0, r"^NAME .*\n(.*NetworkPolicy:data/.*\n)+$") for mode in "rc"},
}

Case = dict[str, Any]


def with_a_closed_port(recordings: str) -> str:
    """Where nobody listened then, somebody may listen now."""
    return recordings.replace("127.0.0.1:42099", f"127.0.0.1:{reserve()}")


def load() -> list[Case]:
    """Every recorded case but those of `get featuregates`; of those that are equal in both modes one text."""
    first: list[Case] = json.loads(with_a_closed_port((DATA / "commands.json").read_text()))["cases"]
    others: list[Case] = json.loads((DATA / "others.json").read_text())["cases"]
    by_name = {case["name"]: case for case in first + others}
    for case in others:
        if "as" in case:
            twin = by_name[case["as"]]
            case.update(
                {
                    key: twin[key]
                    for key in ("exitCode", "stdout", "stderr", "stdoutIsHelpText")
                    if key in twin
                }
            )
    return [_adjusted(case) for case in first + others]


def feature_gates() -> list[Case]:
    found: list[Case] = json.loads((DATA / "featuregates.json").read_text())["cases"]
    return [_adjusted(case) for case in found]


def _adjusted(case: Case) -> Case:
    return case | {"stdout": with_our_defaults(case["stdout"])} if case.get("stdout") else case


CASES = load()
BY_NAME = {case["name"]: case for case in CASES}
_POLICIES = json.loads(BY_NAME["r-np-json"]["stdout"])
RECORDED = {
    policy["metadata"]["name"]: (policy["sourceRef"].get("namespace", ""), policy["sourceRef"]["name"])
    for policy in _POLICIES
}
# Policies with equal keys, and those in the order of UIDs, come in another order.
ANY_ORDER = re.compile(
    r"sort-(sourceRef-(type|uid)|metadata-(name|creationTimestamp)|effectivePriority|json)$"
)


class Names:
    """From the recorded UIDs of policies to those of a cluster."""

    def __init__(self, uids: dict[tuple[str, str], str]) -> None:
        self._here = {recorded: uids[source] for recorded, source in RECORDED.items()}

    def here(self, text: str) -> str:
        return _UUID.sub(lambda found: self._here.get(found[0], found[0]), text)


def normal(text: str) -> str:
    return _TIME.sub("TIME", text)


def parsed(text: str) -> Any:
    """JSON, YAML or a table (rows of cells, the header first)."""
    if text.startswith(("{", "[")):
        return json.loads(text)
    if re.match(r"(- )?[a-zA-Z]+:( |$)", text.partition("\n")[0]):
        return yaml.safe_load(text)
    return rows(text)


def rows(text: str) -> list[tuple[str, ...]]:
    """Cells are cut where the words of the header begin."""
    header, *body = text.splitlines()
    starts = [found.start() for found in re.finditer(r"\S+", header)]
    ends = [*starts[1:], None]
    return [
        tuple(line[start:end].strip() for start, end in zip(starts, ends, strict=True))
        for line in (header, *body)
    ]


def entry(found: Any) -> str:
    """An entry of a list of `query endpoint`. The rules of acnp-self are multiplied, in an order of chance
    with upstream: their numbers say nothing."""
    if isinstance(found, dict):
        if found.get("policyref", {}).get("name") == "acnp-self":
            found = {key: value for key, value in found.items() if key != "ruleindex"}
        return in_order(found)
    text = " ".join(" ".join(found).split())
    return re.sub(r"(?<= )\d(?= )", "N", text) if text.startswith("acnp-self ") else text


def concerning(text: str) -> dict[str, Any]:
    """What `query endpoint` printed, as data."""
    found: dict[str, Any] = {}
    if not text.startswith("Endpoint "):
        for key, value in parsed(text)["endpoints"][0].items():
            found[key] = value
        return found
    found["name"], _, rest = text.partition("\n")
    for section in rest.removesuffix("\n\n").split("\n\n"):
        title, _, table = section.partition("\n")
        found[title.removesuffix(" None")] = rows(table)[1:] if table else []
    return found


def comparable(value: Any) -> Any:
    """Without versions of objects, which upstream has not, and without who asked and when; members of groups
    in one order."""
    if isinstance(value, list):
        return [comparable(item) for item in value]
    if isinstance(value, dict):
        if "sourceRef" in value and "rules" in value:
            value = multiplied_in_order(value)
        return {
            key: sorted(item, key=in_order) if key in ("pods", "nodes") else comparable(item)
            for key, item in value.items()
            if key not in ("resourceVersion", "manager", "time")
        }
    return value


def in_order(item: Any) -> str:
    return json.dumps(item, sort_keys=True)
