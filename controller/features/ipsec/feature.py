"""Approves and signs the requests of agents for IPsec certificates."""

from __future__ import annotations

from collections.abc import Mapping

from client.leaderelection.leader_tasks import Work
from controller.core.feature import Feature
from controller.features.ipsec.signer import Signer


class IPsecCertAuth(Feature):
    gates = ("IPsecCertAuth",)

    def leader_tasks(self) -> Mapping[str, Work]:
        controller = self.controller
        namespace, config = controller.environment.namespace, controller.settings.config.ipsec_csr_signer
        return {"ipsec-signer": lambda: Signer(controller.leader, namespace, config).run()}
