"""Reconcile the nftables table of the rules that are applied to this Node."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

from agent.core.nodepolicies.gaps import FLUSH, Gaps, is_enforcing
from agent.core.nodepolicies.ruleset import Ruleset, check, ruleset
from agent.core.nodepolicies.saved import SavedPolicies
from agent.host.hostwatch import HostSubscription
from agent.host.netlink import Netlink
from agent.host.nft import NftError, NftMissing, Table
from agent.net.model import PolicyRule
from runtime import log
from runtime.backoff import Backoff
from runtime.tasks import OnCrash, Supervisor
from runtime.workqueue import ReconcileLoop, Retry

logger = log.get(__name__)

TABLE = "inet antrea-policies"
RESYNC = 60.0  # seconds between periodic resyncs
RECHECK = 5.0  # seconds between checks for a missing Node object


class PodRules(Protocol):
    """Sets and deletes the policy rules that OVS enforces for Pods. Implemented by ``PolicyFlows``."""

    def set(self, rule: PolicyRule) -> None: ...

    def delete(self, rule_id: str) -> None: ...


class NodePolicies:
    """Enforces rules applied to the Node in nftables, and passes all others to the OVS pipeline.

    The previous agent's table, or the saved one, stays until ``known`` returns true. An nftables failure does
    not block Pod rules: it is reported in the affected policies' status and retried.

    No policy selects a Node whose object is deleted, so no rule is removed while ``node_is_missing``.
    """

    def __init__(
        self,
        pods: PodRules,
        commit: Callable[[], Awaitable[object]],
        refused: Callable[[str], Sequence[object]],
        known: Callable[[], bool],
        enabled: bool = True,
        exceptions: Sequence[str] = (),
        saved: SavedPolicies | None = None,
    ) -> None:
        """Wrap the OVS pipeline: ``pods`` takes Pod rules, ``commit`` installs them, and ``refused`` returns
        a rule's errors.

        Node rules may be set only if ``enabled`` (the feature gate). Traffic that matches one of the nftables
        expressions in ``exceptions`` bypasses them. ``saved`` keeps the table across reboots.
        """
        self._pods = pods
        self._commit_pods = commit
        self._refused = refused
        self._known = known
        self._enabled = enabled
        self._exceptions = exceptions
        self.saved = saved
        self.gaps = saved.gaps if saved else Gaps()
        self._has_rules = False  # whether the agent has left rules in the table
        self._foreign_changes = 0  # that the last write of the whole table has undone
        self._saved_is_loaded = False
        self._incomplete = False  # whether the first full state may be known, but not yet set here
        self._rules: dict[str, PolicyRule] = {}
        self._removed: dict[str, PolicyRule] = {}  # deleted, but still enforced
        self._retaining = False  # whether rules stay because the Node object is missing
        self.node_is_missing: Callable[[], Awaitable[bool]] | None = None
        self.on_enforced: Callable[[Sequence[PolicyRule]], None] = lambda _: None  # after each write
        self._changed = enabled  # since the last attempt to write the table
        self._table = Table(TABLE)
        self._loop = ReconcileLoop("node-policies", self._repair, backoff=Backoff(1, RESYNC), resync=RESYNC)
        self._concern = HostSubscription(self._loop.trigger_now, tables=(self._table,))
        self._present: Ruleset | None = None  # the installed ruleset; None if unknown
        self._one_at_a_time = asyncio.Lock()
        self._failure = ""
        self._read: dict[int, tuple[int, int]] = {}  # last counter values, by position
        self._counted: list[tuple[PolicyRule, int, int]] | None = None  # None until first requested
        self.obstacle = ""  # why traffic bypasses all policy flows, if it does

    def set(self, rule: PolicyRule) -> None:
        """Add or replace a rule. Raises ValueError if it cannot be expressed."""
        if rule.on_node:
            check(rule)
            self._rules[rule.id] = rule
            self._removed.pop(rule.id, None)
            self._changed = True
        else:
            self._pods.set(rule)

    def delete(self, rule_id: str) -> None:
        if rule_id in self._rules:
            self._removed[rule_id] = self._rules.pop(rule_id)
            self._changed = True
        else:
            self._pods.delete(rule_id)

    async def commit(self) -> None:
        """Apply all changes; ``failures`` reports the rules that failed. Pipeline errors propagate."""
        if self._known():
            self._incomplete = False
        async with self._one_at_a_time:
            if self._changed:
                await self._bring_about()
                if self._retaining:
                    self._loop.trigger()
        await self._commit_pods()

    @property
    def is_realized(self) -> bool:
        """Whether nftables has the complete set of rules, or the feature is disabled."""
        return not self._enabled or (self._present is not None and not self._changed and not self._failure)

    @property
    def has_outdated_peers(self) -> bool:
        """Whether the table may lack changed addresses, because the last write has failed."""
        return bool(self._failure and self._rules)

    def failures(self, rule_id: str) -> Sequence[object]:
        """Return the rule's current errors."""
        if rule_id in self._rules:
            return [self._failure] if self._failure else []
        return [self.obstacle] if self.obstacle else self._refused(rule_id)

    async def counted(self) -> list[tuple[PolicyRule, int, int]]:
        """Return (rule, packets, bytes) since the last call. Only a connection's first packet counts."""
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
            return  # another process has changed the table
        for place, (packets, size) in enumerate(found):
            before = self._read.get(place, (0, 0))
            if packets > before[0]:
                self._counted.append((present.counters[place], packets - before[0], size - before[1]))
        self._read = dict(enumerate(found))

    def keep_table_until(self, supervisor: Supervisor, realized: Callable[[], Awaitable[None]]) -> None:
        """Keep the present table until the first full state is committed, or ``realized`` returns.

        ``known`` is true before that state's rules are set, and a state without policies causes no commit.
        """

        async def wait() -> None:
            await realized()
            self._incomplete = False
            self._loop.trigger_now()

        self._incomplete = True
        supervisor.start("node-policies-sync", wait)

    def start(self, supervisor: Supervisor, netlink: Netlink, on_failures: Callable[[], None]) -> None:
        """Start the task that repairs the nftables table, or remove the table if the feature is disabled."""
        if self.saved is not None:
            supervisor.start("saved-node-policies", self.saved.loop.run)
        if self._enabled:
            supervisor.start("node-policy-connections", self.gaps.loop.run)
            supervisor.start("node-policies", lambda: self.run(netlink, on_failures))
        else:
            supervisor.start("no-node-policies", remove_table, OnCrash.REPORT)

    async def run(self, netlink: Netlink, on_failures: Callable[[], None] = lambda: None) -> None:
        """Repair external changes to the table and retry failures, until cancelled. Calls ``on_failures``
        when ``failures`` changes between commits.
        """
        await self._take_over()
        netlink.watch.follow(self._concern)
        await netlink.watch.start()
        async with self._one_at_a_time:
            self._present, self._changed = None, True  # earlier changes went unnoticed
        await self._loop.run(on_failures)

    async def _take_over(self) -> None:
        if self.saved is not None:
            self._has_rules |= await self.saved.release()

    async def _repair(self, on_failures: Callable[[], None]) -> float | None:
        async with self._one_at_a_time:
            disturbed = self._table.disturbed()
            if disturbed:
                self._present, self._saved_is_loaded = None, False
            if self.saved is not None and not self._has_all_rules() and not self._saved_is_loaded:
                self._saved_is_loaded = await self.saved.load(self._table)
                if not self._saved_is_loaded:
                    raise Retry(cause="the saved Node policies cannot be loaded")
            before = self._failure
            if disturbed or self._changed or self._failure or self._retaining:
                await self._bring_about()
        if self._failure != before:
            on_failures()
        if self._failure:
            raise Retry(cause=self._failure)
        return RECHECK if self._retaining else None

    def _has_all_rules(self) -> bool:
        return self._known() and not self._incomplete

    async def _bring_about(self) -> None:
        """Write the rules to the table, and record any error for ``failures``."""
        if not self._has_all_rules():
            return
        self._changed = False
        rules = list(self._rules.values())
        try:
            rules += await self._retained_rules()
            if rules or not self._retaining:  # otherwise the previous agent's table stays
                await self._replace(await asyncio.to_thread(ruleset, rules, self._exceptions))
                self.on_enforced(rules)
                self.gaps.note_enforced(rules)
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

    async def _retained_rules(self) -> list[PolicyRule]:
        """Return the deleted rules that must stay, and forget the others."""
        removed = dict(self._removed)
        shrinks = removed or (self._present is None and not self._rules and await self._table.exists())
        self._retaining = bool(shrinks and self.node_is_missing and await self.node_is_missing())
        if self._retaining:
            return list(removed.values())
        for rule_id in removed:
            self._removed.pop(rule_id, None)
        return []

    async def _replace(self, wanted: Ruleset) -> None:
        """Update the table atomically: patch the sets if only addresses changed, otherwise replace it."""
        await self._take_over()
        present, self._present = self._present, None
        if not wanted.chains:
            if present != wanted and await self._table.exists():
                # The file goes first, because the next agent takes a file without a table for a gap.
                if self.saved is not None:
                    await self.saved.discard()
                await self._table.remove()
        elif present is None or not wanted.is_like(present) or not await self._patch(present, wanted):
            await self._count(present)
            await self._write(wanted)
        self._present, self._has_rules = wanted, bool(wanted.chains)
        if self.saved is not None:
            self.saved.save(wanted.text)

    async def _write(self, wanted: Ruleset) -> None:
        """Replace the whole table, and tell ``gaps`` whether it was missing."""
        sockets = await self.gaps.sockets()
        changes = self._table.foreign_changes
        # Events also show that only some rules were deleted, or that a flush came just before the last write.
        was_changed = changes != self._foreign_changes and not Table.protection
        had_gap = self._has_rules and (was_changed or not await is_enforcing(self._table))
        await self._table.change(self._table.text(wanted.text()))
        self._read, self._foreign_changes = {}, changes
        if had_gap:
            await self.gaps.note_restored(FLUSH)
        else:
            self.gaps.note_changed(sockets)

    async def _patch(self, present: Ruleset, wanted: Ruleset) -> bool:
        """Update the address sets. Return whether that succeeded."""
        commands = wanted.changes(present, TABLE)
        try:
            if commands:
                await self._table.change_elements(commands, wanted.changed_sets(present), wanted.base_chain)
        except NftError as error:  # another process has just changed the table
            logger.log(log.V(1), "Failed to patch the nftables table %s, replacing it: %s", TABLE, error)
            return False
        return True


async def remove_table() -> None:
    """Remove the table left from when the feature gate was enabled. Never raises."""
    table = Table(TABLE)
    try:
        if await table.exists():
            await table.remove()
            logger.info("NodeNetworkPolicy is off: the nftables table %s has been removed", TABLE)
    except NftMissing:
        pass  # a Node without this feature does not need nft for it
    except (NftError, OSError, RuntimeError, TimeoutError) as error:
        logger.warning("The nftables table %s cannot be removed: %s", TABLE, error)
