"""antrea-controller with a short history: ``python -m tests.watchcheck.replica STORES ARGUMENTS...``.

STORES is "correct", or names a planted fault that the checker must detect.
"""

from __future__ import annotations

import sys

from apiserver.stores import Stores

HISTORY = 48  # changes; so few that versions expire
FAULT_INTERVAL = 5  # changes


class CorrectStores(Stores):
    def __init__(self):
        super().__init__(history_entries=HISTORY)

    def _is_faulty(self, entry):
        return (entry.version - self.versions.base) // self.versions.step % FAULT_INTERVAL == 0


class LosingStores(CorrectStores):
    def _offer_to_nodes(self, store, entry):
        if not self._is_faulty(entry):
            super()._offer_to_nodes(store, entry)


class RepeatingStores(CorrectStores):
    def _offer_to_nodes(self, store, entry):
        for _ in range(2 if self._is_faulty(entry) else 1):
            super()._offer_to_nodes(store, entry)


class ReorderingStores(CorrectStores):
    def publish(self, changes):
        return super().publish(sorted(changes, key=lambda change: "polic" not in change.resource))


class SkippingStores(CorrectStores):
    """Resumes every watch from the present."""

    def watch(self, names, selection, since, watcher):
        return super().watch(names, selection, since and self.version, watcher)


FAULTS = {
    "lose": LosingStores,
    "repeat": RepeatingStores,
    "reorder": ReorderingStores,
    "skip": SkippingStores,
}

if __name__ == "__main__":
    from controller import commands
    from controller.core import context

    context.Stores = {"correct": CorrectStores, **FAULTS}[sys.argv.pop(1)]
    commands.controller()
