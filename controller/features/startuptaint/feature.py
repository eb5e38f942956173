"""Keep Pods off a new Node until its container runtime calls Antrea's plugin."""

from __future__ import annotations

from collections.abc import Mapping

from client.leaderelection.leader_tasks import Work
from controller.config import Settings
from controller.core.feature import Feature
from controller.features.startuptaint.remover import TaintRemover


class StartupTaint(Feature):
    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return settings.config.remove_startup_taint

    def leader_tasks(self) -> Mapping[str, Work]:
        return {"startup-taint": lambda: TaintRemover(self.controller.leader).run()}
