"""Serve LocalChangeReviews."""

from __future__ import annotations

from apiserver.server import ApiServer
from controller.config.limits import SHARED_RESOURCES
from controller.core.feature import Feature
from controller.features.whatif.reviews import ChangeReviews
from controller.features.whatif.scheduler import Scheduler


class WhatIf(Feature):
    def serve(self, server: ApiServer) -> None:
        settings = self.controller.settings
        scheduler = Scheduler(settings.config.namespace_limits.change_reviews)
        SHARED_RESOURCES.track("change_reviews", scheduler.usage)
        server.register(ChangeReviews(self.controller.kube, settings.gates.enabled, scheduler))
