"""Whether policies are in force on their nodes.

Most kinds say it in their status. A Kubernetes NetworkPolicy has none, and the controller's answer about it
cannot be watched: it is asked when the policy or its nodes have changed, and again only until it is realized.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, NamedTuple

from antctl.ui.cluster.computed import Computed
from antctl.ui.cluster.watches import Changes
from antctl.ui.policies.catalog import Policy
from apis.controlplane.records import NativePolicyRecord, PolicyRecord
from client.errors import ApiError, ConnectionFailed
from client.resources import CP_NETWORK_POLICIES
from client.rest import RestClient

RATE = 25  # requests a second


class Standing(NamedTuple):
    tone: str
    word: str
    why: str = ""


REALIZED = Standing("good", "Realized")
UNASKED = Standing("off", "Checking")
UNSEEN = Standing("warn", "Pending", "The controller has not computed this version yet.")
FORBIDDEN = Standing("off", "Unknown", f"You may not get {CP_NETWORK_POLICIES.full_name}/status.")


class _Answer(NamedTuple):
    record: PolicyRecord
    standing: Standing
    when: float
    pause: float  # before it is asked again


class Realization:
    def __init__(self, rest: RestClient, computed: Computed, changes: Changes) -> None:
        self._rest = rest
        self._computed = computed
        self._changes = changes
        self._answers: dict[str, _Answer] = {}  # by uid
        self._first: set[str] = set()
        self._forbidden = False

    def of(self, policy: Policy) -> Standing:
        if policy.kind.gate in self._computed.off:
            return Standing("warn", "Ignored", f"The feature gate {policy.kind.gate} is off.")
        if policy.short != "netpol":
            return _by_status(policy)
        answer = self._answers.get(policy.uid)
        if answer is None or abs(answer.record.generation) != policy.value.metadata.generation:
            return FORBIDDEN if self._forbidden else UNASKED
        return answer.standing

    def hurry(self, policies: Iterable[Policy]) -> None:
        """These are on a screen."""
        self._first = {policy.uid for policy in policies}

    async def run(self) -> None:
        while True:
            changed = self._changes.next()
            records = await self._computed.ask(lambda model: dict(model.records))
            self._answers = {uid: answer for uid, answer in self._answers.items() if uid in records}
            due = [record for record in reversed(records.values()) if self._is_due(record)]
            due.sort(key=self._turn)
            for record in due[: 1 if self._forbidden else RATE]:
                await self._ask(record)
            if due:
                self._changes.tell()
            await asyncio.sleep(60 if self._forbidden else 1)
            settled = all(answer.standing is REALIZED for answer in self._answers.values())
            with suppress(TimeoutError):
                async with asyncio.timeout(None if settled else 1):
                    await changed.wait()

    def _turn(self, record: PolicyRecord) -> tuple[bool, float]:
        """Those on a screen, then who has waited longest."""
        answer = self._answers.get(record.uid)
        return record.uid not in self._first, answer.when if answer and answer.record is record else 0

    def _is_due(self, record: PolicyRecord) -> bool:
        if isinstance(record, NativePolicyRecord):
            return False
        answer = self._answers.get(record.uid)
        if answer is None or answer.record is not record:
            return True
        return answer.standing is not REALIZED and time.monotonic() > answer.when + answer.pause

    async def _ask(self, record: PolicyRecord) -> None:
        path = CP_NETWORK_POLICIES.path(record.uid, subresource="status")
        try:
            standing = _by_reports(record, (await self._rest.request("GET", path, timeout=5)).json())
        except (ApiError, ConnectionFailed) as error:
            silent = Standing("off", "Unknown", "The controller does not answer.")
            standing = {403: FORBIDDEN, 404: UNSEEN}.get(getattr(error, "status", 0), silent)
        self._forbidden = standing is FORBIDDEN
        last = self._answers.get(record.uid)
        pause = min(2 * last.pause, 15) if last and last.record is record else 0.5
        self._answers[record.uid] = _Answer(record, standing, time.monotonic(), pause)


def _by_reports(record: PolicyRecord, status: dict[str, Any]) -> Standing:
    reports = {node["nodeName"]: node for node in status.get("nodes") or ()}
    if failed := [
        f"{name}: {each.get('message', '')}"
        for name, each in reports.items()
        if each.get("realizationFailure")
    ]:
        return Standing("bad", "Failed", "; ".join(failed[:3]))
    nodes = record.span | reports.keys()
    if late := sorted(name for name in nodes if reports.get(name, {}).get("generation") != record.generation):
        return Standing(
            "warn",
            "Realizing",
            f"On {len(nodes) - len(late)} of {len(nodes)} Nodes. Waiting for {', '.join(late[:5])}.",
        )
    return REALIZED


def _by_status(policy: Policy) -> Standing:
    status = policy.value.status
    conditions = {each.type: each for each in status.conditions or ()} if status else {}
    if own := conditions.get("Realized"):
        phase, generation, why = own.reason, own.observed_generation, own.message
    elif getattr(status, "phase", ""):
        phase, generation = status.phase, status.observed_generation
        counted = f"On {status.current_nodes_realized} of {status.desired_nodes_realized} Nodes."
        why = " ".join([counted, *(each.message for kind, each in conditions.items() if kind != "Staged")])
    else:
        return UNSEEN
    if generation != policy.value.metadata.generation:
        return UNSEEN
    return REALIZED if phase == "Realized" else Standing("bad" if phase == "Failed" else "warn", phase, why)
