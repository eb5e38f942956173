"""The AntreaIPAM feature. Its code is imported only when the gate is on."""

from __future__ import annotations

from collections.abc import Mapping

from apiserver.admission import Handler
from controller.conversions.ip_pools import ip_pool
from controller.feature import Feature
from controller.informers.watches import Watches
from controller.replicas.leader_tasks import Work


class AntreaIPAM(Feature):
    gates = ("AntreaIPAM",)
    webhooks = ("/validate/ippool",)
    conversions = {"/convert/ippool": ip_pool}

    def follow(self, watches: Watches) -> None:
        from controller.antreaipam.caches import Caches

        self._caches = Caches(watches)

    def admit(self, path: str) -> Handler:
        from controller.antreaipam.admission import IPPoolRules

        return IPPoolRules(self.controller.kube, self._caches.pools)

    def duties(self) -> Mapping[str, Work]:
        from controller.antreaipam.reconciler import PoolReconciler

        controller = self.controller

        async def reconcile() -> None:
            await controller.pump.synced.wait()
            await PoolReconciler(controller.leader, self._caches, controller.environment.pod).run()

        return {"ippools": reconcile}
