"""The AntreaIPAM feature. Its code is imported only when the gate is on."""

from __future__ import annotations

from collections.abc import Mapping

from apiserver.admission import Handler
from client.leaderelection.leader_tasks import Work
from controller.core.feature import Feature
from controller.core.informers.watches import Watches
from controller.core.providers import OverlapChecker
from controller.features.antreaipam.conversion import ip_pool


class AntreaIPAM(Feature):
    gates = ("AntreaIPAM",)
    webhooks = ("/validate/ippool",)
    conversions = {"/convert/ippool": ip_pool}

    def add_watches(self, watches: Watches) -> None:
        from controller.features.antreaipam.caches import Caches

        self._caches = Caches(watches)

    def admit(self, path: str) -> Handler:
        from controller.features.antreaipam.admission import IPPoolRules

        pools, overlaps = self._caches.pools, self.controller.find(OverlapChecker)
        assert overlaps is not None
        rules = IPPoolRules(self.controller.kube, pools)
        return overlaps.check_pools(pools, lambda pool: pool.spec.ranges(), rules)

    def leader_tasks(self) -> Mapping[str, Work]:
        from controller.features.antreaipam.reconciler import PoolReconciler

        controller = self.controller

        async def reconcile() -> None:
            await controller.pump.synced.wait()
            await PoolReconciler(controller.leader, self._caches, controller.environment.pod).run()

        return {"ippools": reconcile}
