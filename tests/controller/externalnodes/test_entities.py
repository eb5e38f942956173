"""A real controller makes ExternalEntities of ExternalNodes, and says what is wrong with them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio

from client.errors import ApiError
from client.resources import EXTERNAL_ENTITIES, EXTERNAL_NODES, PODS
from tests.controller.admission.test_unbuilt import asked
from tests.controller.control_plane import ControlPlane
from tests.support.waiting import API_ERRORS, eventually

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def plane(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ControlPlane]:
    started = ControlPlane(tmp_path_factory.mktemp("plane"))
    try:
        await started.start_api()
        await started.bootstrap()
        await started.start_controller(featureGates={"ExternalNode": True})
        yield started
    finally:
        await started.end()


async def create(plane: ControlPlane, kind: str, name: str, spec: dict[str, Any]) -> None:
    resource = {"ExternalNode": EXTERNAL_NODES, "ExternalEntity": EXTERNAL_ENTITIES, "Pod": PODS}[kind]
    metadata = {"name": name, "labels": {"role": "db"}}
    document = {"apiVersion": resource.api_version, "kind": kind, "metadata": metadata, "spec": spec}
    await plane.kube.create(resource.path(namespace="default"), document)


async def register(plane: ControlPlane, node: str, **interface: Any) -> None:
    await create(plane, "ExternalNode", node, {"interfaces": [interface]})


async def says(plane: ControlPlane, name: str, reason: str) -> str:
    async def said() -> Any:
        status = (await plane.json(EXTERNAL_NODES.path(name, "default"))).get("status", {})
        return [each for each in status.get("conditions", ()) if each["reason"] == reason]

    [condition] = await eventually(said, f"{name} says {reason}", ignoring=API_ERRORS)
    assert (condition["type"], condition["status"]) == ("Valid", str(reason == "EntityCreated"))
    return str(condition["message"])


async def has_entities(plane: ControlPlane, node: str, expected: dict[str, Any]) -> None:
    """Labels and endpoints, by name."""

    async def so() -> bool:
        return expected == {
            each["metadata"]["name"]: (each["metadata"]["labels"], each["spec"]["endpoints"])
            for each in (await plane.json(EXTERNAL_ENTITIES.path()))["items"]
            if each["spec"].get("externalNode") == node
        }

    await eventually(so, f"{node} has {expected}", ignoring=API_ERRORS)


@pytest.mark.daemons
async def test_the_entity_follows_its_node(plane: ControlPlane) -> None:
    path = EXTERNAL_NODES.path("vm", "default")
    await register(plane, "vm", ips=["192.0.2.1"])
    await has_entities(plane, "vm", {"vm": ({"role": "db"}, [{"ip": "192.0.2.1"}])})
    await plane.kube.patch(path, {"metadata": {"labels": {"role": None, "a": "b"}}})
    await has_entities(plane, "vm", {"vm": ({"a": "b"}, [{"ip": "192.0.2.1"}])})
    await plane.kube.patch(path, {"spec": {"interfaces": [{"name": "eth0", "ips": ["192.0.2.2"]}]}})
    named = {"vm-3e616": ({"a": "b"}, [{"ip": "192.0.2.2", "name": "eth0"}])}
    await has_entities(plane, "vm", named)
    await plane.kube.delete(EXTERNAL_ENTITIES.path("vm-3e616", "default"))
    await has_entities(plane, "vm", named)
    await plane.kube.delete(path)
    await has_entities(plane, "vm", {})


@pytest.mark.daemons
async def test_a_machine_that_appears_twice_keeps_its_policies(plane: ControlPlane) -> None:
    await register(plane, "one", ips=["2001:db8::1"])
    await says(plane, "one", "EntityCreated")
    await register(plane, "two", ips=["2001:DB8:0::1"])
    assert "ExternalNode default/two" in await says(plane, "one", "DuplicateAddress")
    assert "ExternalNode default/one" in await says(plane, "two", "DuplicateAddress")
    await has_entities(plane, "one", {"one": ({"role": "db"}, [{"ip": "2001:db8::1"}])})
    await plane.kube.delete(EXTERNAL_NODES.path("two", "default"))
    await says(plane, "one", "EntityCreated")


@pytest.mark.daemons
async def test_the_address_of_a_pod(plane: ControlPlane) -> None:
    await register(plane, "inside", ips=["10.10.1.5"])
    await says(plane, "inside", "EntityCreated")
    await create(plane, "Pod", "web", {"containers": [{"name": "web", "image": "web"}]})
    path = PODS.path("web", "default", "status")
    await plane.kube.patch(path, {"status": {"podIP": "10.10.1.5", "podIPs": [{"ip": "10.10.1.5"}]}})
    assert "10.10.1.5 is the address of Pod default/web" in await says(plane, "inside", "PodAddress")
    await plane.kube.patch(path, {"status": {"phase": "Succeeded"}})
    await says(plane, "inside", "EntityCreated")


@pytest.mark.daemons
async def test_where_there_can_be_no_entity(plane: ControlPlane) -> None:
    await register(plane, "bare", name="eth0")
    message = await says(plane, "bare", "NoAddress")
    assert message.startswith("failed to get IPs form Interfaces[0] from ExternalNode bare")
    await register(plane, "n" * 250, name="eth0", ips=["192.0.2.7"])
    assert "253" in await says(plane, "n" * 250, "EntityRefused")
    await create(plane, "ExternalEntity", "taken", {})
    await register(plane, "taken", ips=["192.0.2.8"])
    await says(plane, "taken", "EntityConflict")
    await plane.kube.delete(EXTERNAL_ENTITIES.path("taken", "default"))
    await says(plane, "taken", "EntityCreated")


@pytest.mark.parametrize(
    ("kind", "spec", "message"),
    [
        ("ExternalNode", {}, "spec.interfaces: Required value"),
        ("ExternalNode", {"interfaces": []}, "should have at least 1 items"),
        ("ExternalNode", {"interfaces": [{}, {}]}, "must have at most 1 item"),
        ("ExternalNode", {"interfaces": [{"ips": []}]}, "should have at least 1 items"),
        ("ExternalNode", {"interfaces": [{"ips": ["192.0.2.0/24"]}]}, "must be of type ipv4"),
        ("ExternalEntity", {"endpoints": [{"ip": "db"}]}, "must be of type ipv4"),
        ("ExternalEntity", {"ports": [{"protocol": "ICMP"}]}, 'Unsupported value: "ICMP"'),
    ],
)
@pytest.mark.daemons
async def test_refusals(plane: ControlPlane, kind: str, spec: dict[str, Any], message: str) -> None:
    with pytest.raises(ApiError, match=message):
        await create(plane, kind, "refused", spec)


async def test_with_the_gate_off_it_is_stored_with_a_warning() -> None:
    answer = await asked("/validate/externalnode", "ExternalNode", {})
    assert answer["allowed"]
    assert "feature gate ExternalNode" in answer["warnings"][0]
