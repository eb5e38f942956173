"""Every drop in the agent's source has a reason. tests/combinations checks the same in running labs."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

import agent
from apis.antrea.drops import BY_CODE, COUNTED

ROOT = Path(agent.__file__).parent
SOURCES = {str(path.relative_to(ROOT)): path.read_text() for path in ROOT.rglob("*.py")}
# Files whose word "drop" is no verdict of an installed nftables rule.
NOT_RULES = (
    "host/nft_drops.py",
    "host/firewall/",
    "core/nodes/abilities.py",
    "core/suricata/",
    "datapath/openflow/",
    "features/flowexport/http/listener.py",
)
_VERDICT = re.compile(r"(^|\s)(drop|reject)( with tcp reset| comment .*)?$", re.MULTILINE)


def flows_without_actions(source: str) -> Iterator[int]:
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Call) and re.fullmatch(
            r"(self\._)?flow|.*build(er\(.*\))?\.flow", ast.unparse(node.func)
        ):
            values = [ast.unparse(each.value) for each in node.keywords if each.arg in ("do", "goto")]
            if node.args and all(re.search(r"(^|else )(\(\)|None)$", value) for value in values):
                yield node.lineno


def bare_verdicts(source: str) -> Iterator[int]:
    tree = ast.parse(source)
    skipped = {node.value for node in ast.walk(tree) if isinstance(node, ast.Expr)}  # docstrings
    skipped |= {
        node.value for node in ast.walk(tree) if isinstance(node, ast.keyword) and node.arg == "verdict"
    }
    for node in ast.walk(tree):
        if isinstance(node, ast.Constant) and node not in skipped and _VERDICT.search(str(node.value)):
            yield node.lineno


def test_every_drop_flow_has_a_reason() -> None:
    found = [f"{name}:{line}" for name, source in SOURCES.items() for line in flows_without_actions(source)]
    assert not found, "use Builder.drop, or do=(NO_DROP,) if no packet is lost"


def test_every_nftables_drop_has_a_reason() -> None:
    rules = {name: source for name, source in SOURCES.items() if not name.startswith(NOT_RULES)}
    found = [f"{name}:{line}" for name, source in rules.items() for line in bare_verdicts(source)]
    assert not found, "use drop or DISCARD_COPY of agent.host.nft_drops"


@pytest.mark.parametrize(
    "source",
    [
        "flow(t.OUTPUT, LOW, match)",
        "self._build.flow(t.OUTPUT, LOW, do=out if allowed else ())",
        "programmer.builder(category).flow(*entry)",
        'rule = f"iifname {gateway} counter drop"',
        'rules = ["reject with tcp reset"]',
    ],
)
def test_drop_without_reason_is_found(source: str) -> None:
    assert [*flows_without_actions(source), *bare_verdicts(source)] == [1]


def test_every_reason_is_used_and_has_its_own_code() -> None:
    text = "".join(SOURCES.values())
    assert [reason for reason in COUNTED if f"DropReason.{reason.name}" not in text] == []
    assert len(BY_CODE) == sum(bool(reason.code) for reason in COUNTED)
    assert set(BY_CODE) <= set(range(1, 256))
