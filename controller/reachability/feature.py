"""Questions whether policies let a connection pass."""

from __future__ import annotations

from apiserver.endpoints import Functions
from apiserver.server import ApiServer
from controller.api import resources
from controller.api.routes import RoutedEndpoint
from controller.feature import Feature
from controller.networkpolicy.feature import NetworkPolicy
from controller.reachability.enforcement import Enforcement
from controller.reachability.reviews import Reviews


class Reachability(Feature):
    def serve(self, server: ApiServer) -> None:
        policies = self.controller.find(NetworkPolicy)
        assert policies is not None  # it has no gate
        enforcement = Enforcement(self.controller.stores, policies.realization)
        reviews = Reviews(self.controller.graph, self.controller.pump.ask, enforcement, self.controller.kube)
        server.register(RoutedEndpoint(resources.CONNECTION_REVIEWS, Functions(create=reviews.create)))
