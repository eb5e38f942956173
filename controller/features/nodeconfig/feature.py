"""The AntreaNodeConfig feature: admission. Agents apply the objects."""

from __future__ import annotations

from apiserver.admission import Handler
from controller.core.feature import Feature
from controller.features.nodeconfig import admission


class AntreaNodeConfig(Feature):
    gates = ("AntreaNodeConfig",)
    webhooks = ("/validate/antreanodeconfig",)

    def admit(self, path: str) -> Handler:
        return admission.check
