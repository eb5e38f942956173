"""The Secret antrea-memberlist-keys: made, put back, never changed."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from client.resources import SECRETS
from controller.features.egress.externalips.gossip_key import SECRET, GossipKey, gossip_key_error
from tests.controller.control_plane import ControlPlane
from tests.support.waiting import API_ERRORS, eventually

NAMESPACE = "kube-system"
PATH = SECRETS.path(SECRET, NAMESPACE)


@pytest.fixture
async def plane(tmp_path: Path) -> AsyncIterator[ControlPlane]:
    started = ControlPlane(tmp_path)
    try:
        await started.start_api()
        yield started
    finally:
        await started.end()


@asynccontextmanager
async def looked_after(plane: ControlPlane) -> AsyncIterator[None]:
    keeper = GossipKey(plane.kube, NAMESPACE)
    tasks = [asyncio.create_task(each()) for each in (keeper.follow, keeper.provide)]
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def content(plane: ControlPlane) -> bytes:
    """Of the field, once the Secret is there."""
    document: Any = await eventually(lambda: plane.json(PATH), "the Secret is there", ignoring=API_ERRORS)
    return base64.b64decode(document["data"]["keys"])


@pytest.mark.daemons
async def test_it_is_made_and_put_back_as_it_was(plane: ControlPlane) -> None:
    async with looked_after(plane):
        made = await content(plane)
        assert len(base64.b64decode(made)) == 32
        await plane.kube.delete(PATH)
        assert await content(plane) == made
        # Somebody changes the key; from then on that one is put back.
        other = base64.b64encode(bytes(range(16))) + b"\nnobody reads this\n"
        await plane.kube.patch(PATH, {"data": {"keys": base64.b64encode(other).decode()}})
        await plane.kube.delete(PATH)
        assert await content(plane) == other
    async with looked_after(plane):
        await plane.kube.delete(PATH)  # perhaps before it has been read
        assert len(base64.b64decode((await content(plane)).split()[0])) in (16, 32)


@pytest.mark.daemons
async def test_what_cannot_be_read_is_left_as_it_is(
    plane: ControlPlane, caplog: pytest.LogCaptureFixture
) -> None:
    document = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": SECRET, "namespace": NAMESPACE},
        "data": {"keys": base64.b64encode(b"s3cret").decode()},
    }
    await plane.create(document)
    before = await plane.json(PATH)
    async with looked_after(plane):
        await eventually(lambda: "has no usable key" in caplog.text, "it is reported")
        assert await plane.json(PATH) == before
    assert "s3cret" not in caplog.text


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (base64.b64encode(bytes(16)), ""),
        (base64.b64encode(bytes(24)) + b"\n", ""),
        (b"", "its field keys is empty"),
        (base64.b64encode(bytes(20)), "the first key has 20 bytes, not 16, 24 or 32"),
    ],
)
def test_which_keys_can_be_used(text: bytes, problem: str) -> None:
    assert gossip_key_error(text) == problem
