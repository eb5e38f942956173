"""What a feature of the controller is: the moments at which it has something to say.

    class Greeting(Feature):                      # in the file feature.py of the feature's folder
        gates = ("Greeting",)                     # a row of runtime/features.py
        webhooks = ("/validate/greeting",)

        def follow(self, watches: Watches) -> None:
            self.greetings = watches.add(Table(GREETINGS, "Greeting", Greeting, lambda greeting: greeting))

        def admit(self, path: str) -> Handler:
            return GreetingRules(self.greetings)

``controller/features.py`` lists them. Those that the configuration wants are made and led through their
moments in the order of that list.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, ClassVar

from apiserver.admission import Handler
from apiserver.server import ApiServer
from apiserver.webhooks.conversionreview import Converter
from controller.informers.watches import Watches
from controller.replicas.duties import Work
from runtime.tasks import Supervisor

if TYPE_CHECKING:
    from controller.config import Settings
    from controller.shared import Controller


class Feature:
    """Every moment may be left out."""

    gates: ClassVar[tuple[str, ...]] = ()
    """The feature gates that it is for."""

    all_gates: ClassVar[bool] = False
    """Whether all of them have to be on; else any is enough."""

    admission_gates: ClassVar[tuple[str, ...]] = ()
    """Gates that change what is admitted, and nothing else yet."""

    built: ClassVar[bool] = True
    """False: its objects are checked and stored, and nothing follows from them. Who writes one is told so."""

    webhooks: ClassVar[tuple[str, ...]] = ()
    """Paths where kube-apiserver asks whether a write may happen. While the gates are off the answer is a
    refusal that names them."""

    conversions: ClassVar[Mapping[str, Converter]] = {}
    """By path. Whatever the gates say: an object that is stored can be read in each version."""

    @classmethod
    def wanted(cls, settings: Settings) -> bool:
        """Whether this controller has the feature."""
        on = [settings.gates.enabled(gate) for gate in cls.gates]
        return all(on) if cls.all_gates or not on else any(on)

    def __init__(self, controller: Controller) -> None:
        self.controller = controller

    def follow(self, watches: Watches) -> None:
        """Resources of the Kubernetes API: for the computation, and for itself."""

    def serve(self, server: ApiServer) -> None:
        """Resources, plain paths and health checks. Metrics are registered where they are counted."""

    def admit(self, path: str) -> Handler:
        """The rule behind one of ``webhooks``."""
        raise NotImplementedError(f"{type(self).__name__} has no rule for {path}")

    def start(self, supervisor: Supervisor) -> None:
        """What every replica does: the server listens, and the computation runs."""

    def duties(self) -> Mapping[str, Work]:
        """What only the replica that leads does, by name: begun whenever it leads, cancelled when it does
        not. It writes with ``controller.leader``."""
        return {}
