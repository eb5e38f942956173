"""Add features to a controller."""

from __future__ import annotations

from collections.abc import Iterable

from controller.core.admission import webhooks
from controller.core.context import Controller
from controller.core.feature import Feature


def register_features(controller: Controller, kinds: Iterable[type[Feature]]) -> list[Feature]:
    """Create and return the enabled features. Register rejecting webhooks for the disabled ones."""
    kinds = tuple(kinds)
    for kind in kinds:
        if kind.is_enabled(controller.settings):
            feature = kind(controller)
            feature.add_watches(controller.watches)
            feature.serve(controller.server)
            controller.features.append(feature)
    webhooks.register(controller.server, kinds, controller.find)
    return [each for each in controller.features if isinstance(each, Feature)]
