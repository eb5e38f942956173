"""Approves and signs the requests of agents for IPsec certificates."""

from __future__ import annotations

from collections.abc import Mapping

from controller.feature import Feature
from controller.ipsec.signer import Signer
from controller.replicas.leader_tasks import Work


class IPsecCertAuth(Feature):
    gates = ("IPsecCertAuth",)

    def duties(self) -> Mapping[str, Work]:
        controller = self.controller
        namespace, config = controller.environment.namespace, controller.settings.config.ipsec_csr_signer
        return {"ipsec-signer": lambda: Signer(controller.leader, namespace, config).run()}
