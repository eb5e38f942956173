"""Serve the reviews that explain whether policies allow a connection."""

from __future__ import annotations

from apiserver.endpoints import Functions
from apiserver.server import ApiServer
from controller.core.api import resources
from controller.core.api.routes import RoutedEndpoint
from controller.core.feature import Feature
from controller.core.informers.watches import Watches
from controller.core.providers import PolicyProvider
from controller.features.reachability.enforcement import Enforcement
from controller.features.reachability.inventory import Inventory
from controller.features.reachability.reviews import Reviews


class Reachability(Feature):
    def add_watches(self, watches: Watches) -> None:
        self.inventory = Inventory()
        self.inventory.services.on_change = self.controller.forwarded_ports.service_changed
        self.inventory.follow(watches)

    def serve(self, server: ApiServer) -> None:
        policies = self.controller.find(PolicyProvider)
        assert policies is not None  # it has no gate
        enforcement = Enforcement(
            self.controller.stores, policies.realization, self.controller.checkpoints.is_overdue
        )
        controller = self.controller
        reviews = Reviews(
            controller.graph,
            controller.pump.ask,
            enforcement,
            controller.kube,
            self.inventory,
            controller.claims,
        )
        server.register(RoutedEndpoint(resources.CONNECTION_REVIEWS, Functions(create=reviews.create)))
        server.register(
            RoutedEndpoint(resources.LOCAL_CONNECTION_REVIEWS, Functions(create=reviews.create_local))
        )
