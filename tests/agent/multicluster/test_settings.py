"""The agent's start-up checks and the MTU."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.core.nodepolicies.exceptions import exempt_ports
from agent.features.multicluster.feature import Multicluster
from agent.net.model import TrafficMode
from agent.net.mtu import pod_mtu
from runtime.errors import ConfigurationError
from tests.agent.test_config import load
from tests.docs.pages import code

GATE = "featureGates: {Multicluster: true}\n"
[PLAIN] = code("tasks/multicluster-gateways.md", "Enable gateways", "yaml")
[ENCRYPTED] = code("tasks/multicluster-gateways.md", "Encrypt traffic between gateways", "yaml")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (GATE + "multicluster: {enableStretchedNetworkPolicy: true}", "enableGateway too"),
        (GATE + "multicluster: {enableGateway: true, trafficEncryptionMode: ipsec}", "wireGuard or none"),
        (GATE + "multicluster: {enableGateway: true, wireGuard: {port: 65536}}", "wireGuard.port"),
        (GATE + "multicluster: {enableGateway: true, namespace: a/b}", "name of a Namespace"),
        (f"{PLAIN}\nantreaProxy: {{enable: false}}", "antreaProxy.enable"),
        (f"{PLAIN}\ntrafficEncryptionMode: wireGuard", "none within the cluster"),
        (f"{ENCRYPTED}\novsDatapathType: netdev", "ovsDatapathType system"),
    ],
)
def test_settings_that_cannot_work_are_rejected(tmp_path: Path, text: str, message: str) -> None:
    with pytest.raises(ConfigurationError, match=message):
        load(tmp_path, text)


def test_the_feature_needs_both_the_gate_and_the_key(tmp_path: Path) -> None:
    texts = (PLAIN, GATE, "multicluster: {enableGateway: true}")
    assert [Multicluster.is_enabled(load(tmp_path, text)) for text in texts] == [True, False, False]


@pytest.mark.parametrize("mode", TrafficMode)
def test_every_traffic_mode_makes_room_for_the_tunnel(tmp_path: Path, mode: TrafficMode) -> None:
    assert pod_mtu(1500, traffic_mode=mode, multicluster=True) == 1450
    assert exempt_ports(load(tmp_path, ENCRYPTED).config, mode)["udp"] >= {6081, 51821}
