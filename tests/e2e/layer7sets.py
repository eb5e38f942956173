"""Generated mixtures with layer 7 rules among the others, and what they mean for requests."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from typing import Any

from tests.e2e.layer7lab import PATIENCE, connect
from tests.e2e.nativesets import NativeGenerator
from tests.e2e.nativeverdicts import NativeOracle
from tests.e2e.policysets import Manifest, Operation
from tests.e2e.runner import SETTLE, Cell
from tests.e2e.test_answers import ExplainedArena, review

ENTRIES = [{"path": "/a*"}, {"method": "POST"}, {"host": "*.test", "path": "*b"}]
REQUESTS = [
    {"method": "GET", "path": "/ab", "host": "shop.test"},
    {"method": "POST", "path": "/b", "host": "shop.example"},
]


class Layer7Generator(NativeGenerator):
    """Each policy with a tier has an Allow rule of layer 7."""

    def native_spec(self, in_namespace: bool) -> Manifest:
        spec = super().native_spec(in_namespace)
        rule = self.random.choice([*spec.get("ingress", ()), *spec.get("egress", ())])
        entries = self.random.sample(ENTRIES, self.random.randint(1, 2))
        rule |= {"action": "Allow", "l7Protocols": [{"http": entry} for entry in entries]}
        if any(port["protocol"] != "TCP" for port in rule.get("ports", ())):
            del rule["ports"]
        return spec

    def policy_with_tier(self, name: str) -> Operation:
        return self.native_policy(name)


class Layer7Oracle(NativeOracle):
    """``demands``: the l7Protocols of the rules that decided what ``allowed`` was last asked."""

    def allowed(self, *connection: Any) -> bool:
        self.demands: list[list[Manifest]] = []
        return super().allowed(*connection) and (not self.demands or "TCP" in connection)

    def carries(self, request: Manifest) -> bool:
        return all(
            any(all(fnmatchcase(request[key], each["http"][key]) for key in each["http"]) for each in entries)
            for entries in self.demands
        )

    def _in_order(self, *place: Any) -> Iterator[tuple[Manifest, Manifest]]:
        for policy, self._asked in super()._in_order(*place):
            yield policy, self._asked

    def _first_action(self, *packet: Any) -> str | None:
        action = super()._first_action(*packet)
        if action == "Allow" and "l7Protocols" in self._asked:
            self.demands.append(self._asked["l7Protocols"])
        return action


class Layer7Arena(ExplainedArena):
    """Where a connection opens, requests and the explanation have to agree with the oracle on layer 7."""

    oracle: Layer7Oracle

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.requests: Counter[bool] = Counter()  # inspected ones, by whether they passed

    async def disagreements(self, probes: Sequence[tuple[str, int]], settle: float = SETTLE) -> list[str]:
        if wrong := await super().disagreements(probes, max(settle, PATIENCE)):
            return wrong
        deadline = time.monotonic() + PATIENCE
        for cell in filter(self.expected, self.cells([("TCP", 80)])):
            for request in REQUESTS:
                expected = self.oracle.carries(request)
                self.requests[expected] += bool(self.oracle.demands)
                while _passes(cell, request) != expected:
                    if time.monotonic() > deadline:
                        return [f"{cell}: {request} should {'pass' if expected else 'be reset'}"]
                    await asyncio.sleep(0.1)
            explained = await review(self.client, cell)
            words = sum("has the last word" in str(explained.get(side)) for side in ("ingress", "egress"))
            if words != len(self.oracle.demands):
                wrong.append(f"{cell}: it is explained as {explained}")
        return wrong

    async def _unlogged(self, would_close: list[tuple[Cell, Manifest]], patience: float) -> list[str]:
        """Agents count layer 7 rules as plain Allow rules in what they say of staged policies."""
        plain = [(cell, why) for cell, why in would_close if not why.get("decisive", {}).get("layer7")]
        return await super()._unlogged(plain, patience)


def _passes(cell: Cell, request: Manifest) -> bool:
    with connect(cell.source, cell.destination.ips[0], cell.port) as sock:
        sock.sendall("{method} {path} HTTP/1.1\r\nHost: {host}\r\n\r\n".format(**request).encode())
        try:
            return sock.recv(4096).startswith(b"HTTP/1.1 200")
        except ConnectionError:
            return False
