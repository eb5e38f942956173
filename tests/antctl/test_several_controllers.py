"""Where several controllers run, what takes more than one request goes to one of them."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from antctl.api import controller
from antctl.api.mode import Mode
from antctl.api.session import Session
from tests.antctl.server import Answer, FixedServer, write_kubeconfig

SLICES = "/apis/discovery.k8s.io/v1/namespaces/antrea/endpointslices"


@pytest.mark.parametrize(
    ("endpoints", "asked"),
    [
        pytest.param([("192.0.2.2", True), ("192.0.2.1", True)], "https://192.0.2.1:10349", id="several"),
        pytest.param(
            [("2001:db8::1", True), ("2001:db8::2", True)], "https://[2001:db8::1]:10349", id="IPv6"
        ),
        pytest.param([("192.0.2.1", False), ("192.0.2.2", True)], None, id="one that is ready"),
        pytest.param(None, None, id="nobody says"),
    ],
)
def test_one_of_several_is_asked_by_its_own_address(
    endpoints: list[tuple[str, bool]] | None, asked: str | None, tmp_path: Path
) -> None:
    def respond(path: str, query: dict[str, str]) -> Answer | None:
        if path == controller.CONTROLLER_INFO:
            return 200, b'{"podRef": {"namespace": "antrea"}}'
        if path == SLICES and endpoints is not None:
            assert query == {"labelSelector": "kubernetes.io/service-name=antrea"}
            places = [
                {"addresses": [address], "conditions": {"ready": ready}} for address, ready in endpoints
            ]
            return 200, json.dumps({"items": [{"endpoints": places, "ports": [{"port": 10349}]}]}).encode()
        return None

    server = FixedServer(respond)
    try:
        kubeconfig = write_kubeconfig(tmp_path / "kubeconfig", server.url)
        session = Session(Mode("controller", False), kubeconfig=str(kubeconfig))
        found = controller.one_of_several(session, insecure=True)
    finally:
        server.close()
    assert (found.url if found else None) == asked
