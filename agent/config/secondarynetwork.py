"""Section ``secondaryNetwork`` of antrea-agent.conf."""

from __future__ import annotations

import re
from typing import Any

from msgspec import ValidationError, convert, field

from agent.config.section import FeatureSection
from agent.net.model import TrafficMode
from runtime.config import Section, check
from runtime.errors import ConfigurationError
from runtime.features import FeatureGates

LINK_NAME = re.compile(r"(?!\.\.?$)[a-zA-Z0-9._-]{1,15}")
MAX_UPLINKS = 8


class OVSBridgeConfig(Section):
    bridge_name: str = ""
    """The name of the bridge, at most 15 characters. Required."""
    physical_interfaces: list[str] = []
    """The names of up to 8 interfaces that connect the bridge to the physical network."""
    enable_multicast_snooping: bool = False
    """Turn on multicast snooping on the bridge."""


class SecondaryNetwork(FeatureSection):
    """All keys but ``ovsBridges`` are specific to antrea-py."""

    ovs_bridges: list[dict[str, Any]] = field(name="ovsBridges", default_factory=list)
    """At most one Open vSwitch bridge for VLAN networks. It overrides all AntreaNodeConfigs."""
    namespace_isolation: bool = False
    """Limit each NetworkAttachmentDefinition to the Pods of its own Namespace, unless it has the annotation
    `ipam.antrea.io/allowed-namespaces`."""
    pod_resources_socket: str = "/var/lib/kubelet/pod-resources/kubelet.sock"
    """The path of kubelet's Pod resources socket, from which the agent learns a Pod's SR-IOV devices."""
    pci_devices_dir: str = "/sys/bus/pci/devices"
    """The sysfs directory in which the agent looks up SR-IOV devices."""

    @property
    def bridges(self) -> list[OVSBridgeConfig]:
        """The decoded ``ovs_bridges``. They are validated only if the feature gate is on."""
        entries = [{k: v for k, v in entry.items() if v is not None} for entry in self.ovs_bridges]
        return convert(entries, list[OVSBridgeConfig])

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        if not gates.enabled("SecondaryNetwork"):
            return
        key = "secondaryNetwork.ovsBridges"
        try:
            names = [bridge.bridge_name for bridge in self.bridges]
        except ValidationError as error:
            raise ConfigurationError(f"The value of {key} in {source} cannot be used: {error}.") from error
        check(len(names) <= 1, key, source, names, "only one OVS bridge is supported")
        for bridge in self.bridges:
            uplinks = bridge.physical_interfaces
            check(len(uplinks) <= MAX_UPLINKS, key, source, uplinks, f"list at most {MAX_UPLINKS} interfaces")
            for name in (bridge.bridge_name, *uplinks):
                remedy = "bridge and interface names have 1 to 15 letters, digits, '.', '_' or '-'"
                check(bool(LINK_NAME.fullmatch(name)), key, source, name, remedy)
