"""Keeps the node's own rules in its packet filter, beside the flows of the pods' rules."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

from agent.model import PolicyRule
from agent.nodepolicies.ruleset import Ruleset, check, ruleset
from agent.nodes.hostwatch import Concern
from agent.nodes.netlink import Netlink
from agent.nodes.nft import NftError, Table
from runtime import log
from runtime.backoff import Backoff
from runtime.tasks import OnCrash, Supervisor

logger = log.get(__name__)

TABLE = "inet antrea-policies"
RESYNC = 60.0  # seconds between looks without any event


class PodRules(Protocol):
    """``agent.pipeline.PolicyFlows`` is one."""

    def set(self, rule: PolicyRule) -> None: ...

    def delete(self, rule_id: str) -> None: ...


class NodePolicies:
    """Takes all rules, keeps those that are applied to the node, and hands the others on.

    What an earlier agent has left in the table stays until ``known`` says that the node's policies are. A
    table that cannot be set is no reason to hold up the pods' rules: the policies that need it say so in
    their status, and it is tried again.
    """

    def __init__(
        self,
        pods: PodRules,
        commit: Callable[[], Awaitable[object]],
        refused: Callable[[str], Sequence[object]],
        known: Callable[[], bool],
        enabled: bool = True,
        exceptions: Sequence[str] = (),
    ) -> None:
        """``pods``, ``commit`` and ``refused`` are the pipeline's. Where it is not ``enabled`` (the gate)
        there must be no rules about the node. For ``exceptions`` see ``ruleset``."""
        self._pods = pods
        self._commit_pods = commit
        self._refused = refused
        self._known = known
        self._enabled = enabled
        self._exceptions = exceptions
        self._rules: dict[str, PolicyRule] = {}
        self._changed = enabled  # since somebody has tried to set the table
        self._table = Table(TABLE)
        self._concern = Concern(tables=(self._table,))
        self._present: Ruleset | None = None  # what is in the table; None: nobody knows
        self._one_at_a_time = asyncio.Lock()
        self._failure = ""
        self._read: dict[int, tuple[int, int]] = {}  # what the table's counters said last, by their place
        self._counted: list[tuple[PolicyRule, int, int]] | None = None  # None: nobody asks
        self.obstacle = ""  # why no packet meets the flows of any rule

    def set(self, rule: PolicyRule) -> None:
        """Raises ValueError for a rule that cannot be expressed."""
        if rule.on_node:
            check(rule)
            self._rules[rule.id] = rule
            self._changed = True
        else:
            self._pods.set(rule)

    def delete(self, rule_id: str) -> None:
        if rule_id in self._rules:
            del self._rules[rule_id]
            self._changed = True
        else:
            self._pods.delete(rule_id)

    async def commit(self) -> None:
        """All that was set is in force, or ``failures`` says what is not. Raises what the pipeline's commit
        raises."""
        async with self._one_at_a_time:
            if self._changed:
                await self._bring_about()
        await self._commit_pods()

    def failures(self, rule_id: str) -> Sequence[object]:
        """What is wrong with a rule at present."""
        if rule_id in self._rules:
            return [self._failure] if self._failure else []
        return [self.obstacle] if self.obstacle else self._refused(rule_id)

    async def counted(self) -> list[tuple[PolicyRule, int, int]]:
        """Packets and bytes that rules have decided on since the last call: of a connection, the first."""
        async with self._one_at_a_time:
            counted = self._counted = self._counted or []
            await self._count(self._present)
            self._counted = []
            return counted

    async def _count(self, present: Ruleset | None) -> None:
        if self._counted is None or present is None or not present.counters:
            return
        try:
            found = await self._table.counters()
        except (NftError, OSError, RuntimeError, TimeoutError) as error:
            logger.log(log.V(1), "The counters of the nftables table %s cannot be read: %s", TABLE, error)
            return
        if len(found) != len(present.counters):
            return  # somebody else has changed the table
        for place, (packets, size) in enumerate(found):
            before = self._read.get(place, (0, 0))
            if packets > before[0]:
                self._counted.append((present.counters[place], packets - before[0], size - before[1]))
        self._read = dict(enumerate(found))

    def start(self, supervisor: Supervisor, netlink: Netlink, on_failures: Callable[[], None]) -> None:
        """See ``run``."""
        if self._enabled:
            supervisor.start("node-policies", lambda: self.run(netlink, on_failures))
        else:
            supervisor.start("no-node-policies", remove_table, OnCrash.REPORT)

    async def run(self, netlink: Netlink, on_failures: Callable[[], None] = lambda: None) -> None:
        """Puts the table back when somebody else has changed it, and tries again what has failed. Never
        returns; cancel it. ``on_failures`` is called when ``failures`` says something else than after the
        last commit."""
        watch = netlink.watch.follow(self._concern)
        await netlink.watch.start()
        backoff = Backoff(initial=1.0, maximum=RESYNC)
        async with self._one_at_a_time:
            self._present, self._changed = None, True  # until now nobody was watching
        while True:
            async with self._one_at_a_time:
                disturbed = self._table.disturbed() and self._present is not None
                if disturbed:
                    self._present = None
                before = self._failure
                if disturbed or self._changed or self._failure:
                    await self._bring_about()
            if self._failure != before:
                on_failures()
            if not self._failure:
                backoff.reset()
            await watch.wait(backoff.next() if self._failure else RESYNC)

    async def _bring_about(self) -> None:
        """The table has the rules. What keeps it from that is in ``failures``."""
        if not self._known():
            return
        self._changed = False
        rules = list(self._rules.values())
        try:
            await self._replace(await asyncio.to_thread(ruleset, rules, self._exceptions))
        except (NftError, OSError, RuntimeError, TimeoutError) as error:  # ``run`` tries again
            reason = f"The nftables table {TABLE} cannot be set: {error}."
            if reason != self._failure:
                logger.error("%s Policies that are applied to this Node need it", reason)
            self._failure = reason
        except BaseException:
            self._changed = True
            raise
        else:
            if self._failure:
                logger.info("The nftables table %s can be set again", TABLE)
            self._failure = ""

    async def _replace(self, wanted: Ruleset) -> None:
        """Addresses that come and go are changed in their sets, anything else replaces the table as a whole:
        no packet meets a part of the rules."""
        present, self._present = self._present, None
        if not wanted.chains:
            if present != wanted and await self._table.exists():
                await self._table.remove()
        elif present is None or not wanted.is_like(present) or not await self._patch(present, wanted):
            await self._count(present)
            await self._table.change(self._table.text(wanted.text()))
            self._read = {}
        self._present = wanted

    async def _patch(self, present: Ruleset, wanted: Ruleset) -> bool:
        """Whether the sets have been brought up to date."""
        commands = wanted.changes(present, TABLE)
        try:
            if commands:
                await self._table.change(commands)
        except NftError as error:  # somebody has changed the table a moment ago
            logger.log(log.V(1), "The nftables table %s is set anew: %s", TABLE, error)
            return False
        return True


async def remove_table() -> None:
    """The gate is off: what an agent has left that had it on is no longer wanted. Never raises."""
    table = Table(TABLE)
    try:
        if await table.exists():
            await table.remove()
            logger.info("NodeNetworkPolicy is off: the nftables table %s has been removed", TABLE)
    except (NftError, OSError, RuntimeError, TimeoutError) as error:
        logger.log(log.V(1), "The nftables table %s cannot be removed: %s", TABLE, error)
