"""The base class of controller features, and its lifecycle hooks.

    class Greeting(Feature):                      # in the feature package's feature.py
        gates = ("Greeting",)                     # a row of runtime/features.py
        webhooks = ("/validate/greeting",)

        def add_watches(self, watches: Watches) -> None:
            self.greetings = watches.add(Table(GREETINGS, "Greeting", Greeting, lambda greeting: greeting))

        def admit(self, path: str) -> Handler:
            return GreetingRules(self.greetings)

Enabled features are created, and their hooks called, in the order listed in ``controller/registry.py``.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import ClassVar

from apiserver.admission import Handler
from apiserver.server import ApiServer
from apiserver.webhooks.conversionreview import Converter
from client.leaderelection.leader_tasks import Work
from controller.config import Settings
from controller.core.context import Controller
from controller.core.informers.watches import Watches
from runtime import health
from runtime.tasks import Supervisor


class Feature:
    """A controller feature. All hooks are optional."""

    gates: ClassVar[tuple[str, ...]] = ()
    """The feature gates that enable it."""

    all_gates: ClassVar[bool] = False
    """Whether all the gates must be enabled, rather than any one."""

    admission_gates: ClassVar[tuple[str, ...]] = ()
    """Gates that change what is admitted, and nothing else yet."""

    built: ClassVar[bool] = True
    """False if its objects are only validated and stored. Users who write one get a warning."""

    webhooks: ClassVar[tuple[str, ...]] = ()
    """Admission webhook paths. If the feature is disabled, they reject writes and name its gates."""

    conversions: ClassVar[Mapping[str, Converter]] = {}
    """Conversion webhooks by path. Always served, so that stored objects stay readable."""

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        """Return whether the feature is enabled."""
        on = [settings.gates.enabled(gate) for gate in cls.gates]
        return all(on) if cls.all_gates or not on else any(on)

    def __init__(self, controller: Controller) -> None:
        self.controller = controller

    def add_watches(self, watches: Watches) -> None:
        """Register the Kubernetes resources to watch, for the computation or the feature's own caches."""

    def serve(self, server: ApiServer) -> None:
        """Register API resources, non-resource paths and health checks. Metrics register themselves."""

    def admit(self, path: str) -> Handler:
        """Return the admission handler for one of ``webhooks``."""
        raise NotImplementedError(f"{type(self).__name__} has no rule for {path}")

    def start(self, supervisor: Supervisor) -> None:
        """Start the tasks that run on every replica. The server and the computation are already running."""

    def leader_tasks(self) -> Mapping[str, Work]:
        """Return the leader-only tasks by name. They must write through ``controller.leader``.

        They start whenever this replica becomes the leader, and are cancelled when it loses the Lease.
        """
        return {}

    def findings(self) -> Iterable[health.Finding]:
        """Return the feature's lasting problems. Called every few seconds, so it must not do I/O."""
        return ()
