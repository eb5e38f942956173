"""The objects that the controller creates come back after their CRD is deleted and installed again."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import Mock

import pytest

from client.resources import AGENT_INFOS, CONTROLLER_INFOS, CUSTOM_RESOURCE_DEFINITIONS, TIERS, Resource
from controller.features.infos import agents, controller
from lab import apply
from tests.controller.admission.conftest import bare as bare
from tests.controller.control_plane import PROJECT, ControlPlane, running
from tests.support.waiting import API_ERRORS, eventually

pytestmark = pytest.mark.daemons


async def install(plane: ControlPlane, resource: Resource, objects: int) -> None:
    """Install a CRD, and wait until it has that many objects."""

    async def count() -> int:
        return len((await plane.json(resource.path()))["items"])

    await apply.apply_all(plane.kube, apply.read([PROJECT / "openapi" / "crds" / f"{resource.plural}.yaml"]))
    await eventually(count, equals=objects, ignoring=API_ERRORS)


async def uninstall(plane: ControlPlane, resource: Resource) -> None:
    async def is_gone() -> bool:
        listed = (await plane.json(CUSTOM_RESOURCE_DEFINITIONS.path()))["items"]
        return all(each["metadata"]["name"] != resource.full_name for each in listed)

    await plane.kube.delete(CUSTOM_RESOURCE_DEFINITIONS.path(resource.full_name))
    await eventually(is_gone)


async def test_built_in_tiers_come_back(tmp_path: Path) -> None:
    async with running(tmp_path) as plane:
        await install(plane, TIERS, 6)
        await uninstall(plane, TIERS)
        await install(plane, TIERS, 6)


async def test_infos_come_back(bare: ControlPlane, monkeypatch: pytest.MonkeyPatch) -> None:
    for module, period in (
        (agents, "RECOUNT"),
        (agents, "NO_SUCH_KIND_WAIT"),
        (controller, "PERIOD"),
        (controller, "RETRY"),
    ):
        monkeypatch.setattr(module, period, 0.1)
    infos, listed = agents.AgentInfos(bare.kube), asyncio.Event()
    for name in ("n1", "n2"):
        infos.seen(("", name), object())
    listed.set()
    info = Mock(
        document=lambda: {"metadata": {"name": controller.NAME}}, annotations=dict, fingerprint=lambda: ""
    )
    async with asyncio.TaskGroup() as group:
        tasks = [
            group.create_task(each)
            for each in (infos.run(listed), controller.InfoWriter(bare.kube, info).run())
        ]
        for resource, objects in ((AGENT_INFOS, 2), (CONTROLLER_INFOS, 1)):
            await install(bare, resource, objects)
            await uninstall(bare, resource)
            await install(bare, resource, objects)
        for task in tasks:
            task.cancel()
