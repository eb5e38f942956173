"""The container runtime has the CNI configuration while packets can reach other nodes."""

from __future__ import annotations

import asyncio

import pytest

from agent.core.cni import conflist
from tests.support.virtualtime import sleep_until

pytestmark = pytest.mark.usefixtures("virtual_time")


class Node:
    def __init__(self, directory):
        self.staged, self.published = directory / "staged", directory / "published"
        self.staged.write_text("{}")
        self.staged.chmod(0o600)
        self.problem = "eth0 is gone"


@pytest.fixture
async def node(tmp_path):
    node = Node(tmp_path)
    agent = asyncio.create_task(
        conflist.publish_while_well(node.staged, node.published, lambda: node.problem)
    )
    yield node
    assert agent.cancel()
    await asyncio.wait([agent])


async def test_conflist_is_published_within_half_a_second_of_recovery(node):
    await sleep_until(3.1)
    assert not node.published.exists()
    node.problem = None
    await sleep_until(3.6)
    assert (node.published.read_text(), node.published.stat().st_mode & 0o777) == ("{}", 0o600)


async def test_conflist_is_removed_after_10_seconds_of_outage(node, caplog):
    node.published.write_text("{}")
    await sleep_until(9.9)
    assert node.published.exists()
    await sleep_until(10.1)
    assert not node.published.exists()
    assert "not ready until packets can reach other nodes: eth0 is gone" in caplog.text


async def test_deleted_conflist_is_restored_within_half_a_second(node):
    node.problem = None
    await sleep_until(0.6)
    node.published.unlink()
    await sleep_until(1.1)
    assert node.published.exists()


async def test_entry_is_removed_once_its_plugin_is_known_to_be_uninstalled(tmp_path):
    node, installed = Node(tmp_path), {"antrea", "istio-cni"}
    node.staged.write_text('{"plugins": [{"type": "antrea"}]}')
    node.published.write_text('{"plugins": [{"type": "antrea"}, {"type": "istio-cni"}]}')
    agent = asyncio.create_task(
        conflist.publish_while_well(node.staged, node.published, lambda: None, installed.__contains__)
    )
    await sleep_until(6)
    installed.clear()  # the runtime does not answer
    await sleep_until(12)
    assert "istio-cni" in node.published.read_text()
    installed.add("antrea")
    await sleep_until(18)
    assert "istio-cni" not in node.published.read_text()
    assert agent.cancel()
    await asyncio.wait([agent])


async def test_failed_write_leaves_no_temporary_file(tmp_path):
    node = Node(tmp_path)
    node.published.mkdir()
    with pytest.raises(IsADirectoryError):
        await conflist.publish_while_well(node.staged, node.published, lambda: None)
    assert set(tmp_path.iterdir()) == {node.staged, node.published}


async def test_identical_conflist_is_not_written_again(node):
    node.published.hardlink_to(node.staged)
    node.problem = None
    await sleep_until(1.1)
    assert node.published.samefile(node.staged)
