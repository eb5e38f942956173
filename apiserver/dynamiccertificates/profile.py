"""The names under which a process stores and publishes its serving certificate."""

from __future__ import annotations

from dataclasses import dataclass

from client.controller import CA_CONFIG_MAP


@dataclass(frozen=True, slots=True)
class Profile:
    """The defaults are antrea-controller's."""

    process: str = "antrea-controller"  # the served-by label of the objects that get the CA bundle
    service: str = "antrea"
    config_map: str = CA_CONFIG_MAP
    more_labels: tuple[str, ...] = ()  # further selector terms for those objects
    webhooks_only: bool = False  # the process has no APIServices, conversion webhooks or local clients

    @property
    def secret(self) -> str:
        return f"{self.process}-tls"

    @property
    def selector(self) -> str:
        return ",".join(("app=antrea", f"served-by={self.process}", *self.more_labels))

    def server_name(self, namespace: str) -> str:
        return f"{self.service}.{namespace}.svc"


CONTROLLER = Profile()
