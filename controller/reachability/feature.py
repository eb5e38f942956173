"""Serve the reviews that explain whether policies allow a connection."""

from __future__ import annotations

from apiserver.endpoints import Functions
from apiserver.server import ApiServer
from controller.api import resources
from controller.api.routes import RoutedEndpoint
from controller.feature import Feature
from controller.informers.watches import Watches
from controller.networkpolicy.feature import NetworkPolicy
from controller.reachability.enforcement import Enforcement
from controller.reachability.inventory import Inventory
from controller.reachability.reviews import Reviews


class Reachability(Feature):
    def follow(self, watches: Watches) -> None:
        self.inventory = Inventory()
        self.inventory.follow(watches)

    def serve(self, server: ApiServer) -> None:
        policies = self.controller.find(NetworkPolicy)
        assert policies is not None  # it has no gate
        enforcement = Enforcement(self.controller.stores, policies.realization)
        reviews = Reviews(
            self.controller.graph, self.controller.pump.ask, enforcement, self.controller.kube, self.inventory
        )
        server.register(RoutedEndpoint(resources.CONNECTION_REVIEWS, Functions(create=reviews.create)))
        server.register(
            RoutedEndpoint(resources.LOCAL_CONNECTION_REVIEWS, Functions(create=reviews.create_local))
        )
