"""The Egress feature: compute the Pods that each Egress selects. ``externalips`` allocates its IP."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from apis.antrea import codec
from apiserver.admission import Handler
from client.leaderelection.leader_tasks import Work
from client.resources import EGRESSES
from controller.core.conversions.versions import egress
from controller.core.feature import Feature
from controller.core.informers.inputs import Key
from controller.core.informers.watches import Watches
from controller.features.egress.admission import EgressRules
from controller.features.egress.externalips.feature import ExternalIPs
from controller.features.egress.overruled import OverruledReporter


class Egress(Feature):
    gates = ("Egress",)
    webhooks = ("/validate/egress",)
    conversions = {"/convert/egress": egress}

    def add_watches(self, watches: Watches) -> None:
        watches.compute(EGRESSES, codec.EGRESSES, self._egress)

    def _egress(self, key: Key, value: Any) -> None:
        graph = self.controller.graph
        graph.delete_egress(key[1]) if value is None else graph.upsert_egress(value)

    def admit(self, path: str) -> Handler:
        addresses = self.controller.find(ExternalIPs)
        assert addresses is not None  # the Egress gate also enables ExternalIPs
        return EgressRules(addresses.tables.pools, addresses.now)

    async def _report_overruled(self) -> None:
        addresses = self.controller.find(ExternalIPs)
        assert addresses is not None
        assert addresses.tables.egresses is not None
        await OverruledReporter(self.controller, addresses.tables.egresses).run()

    def leader_tasks(self) -> Mapping[str, Work]:
        controller, aws = self.controller, self.controller.settings.config.egress_aws
        tasks: dict[str, Work] = {"egress-overruled": self._report_overruled}
        if not aws.enable:
            return tasks
        from controller.features.egress.aws.reconciler import AWSReconciler

        def is_leader() -> bool:
            return controller.leadership.left() > 0

        namespace = controller.environment.namespace
        return tasks | {
            "egress-aws": lambda: AWSReconciler(controller.leader, namespace, aws.region, is_leader).run()
        }
