"""The container runtime has the CNI configuration while packets can reach other nodes."""

from __future__ import annotations

import asyncio

import pytest

from agent.core.cni import conflist
from tests.support.waiting import eventually


class Node:
    def __init__(self, directory):
        self.staged, self.published = directory / "staged", directory / "published"
        self.staged.write_text("{}")
        self.staged.chmod(0o600)
        self.problem, self.looks = "eth0 is gone", 0

    def look(self):
        self.looks += 1
        return self.problem

    async def run_agent_until(self, condition):
        async with asyncio.TaskGroup() as tasks:
            agent = tasks.create_task(conflist.publish_while_well(self.staged, self.published, self.look))
            await eventually(condition, interval=0.001)
            agent.cancel()


@pytest.fixture
def node(tmp_path, monkeypatch):
    monkeypatch.setattr(conflist, "PACE", 0.001)
    return Node(tmp_path)


async def test_it_comes_when_the_problem_is_gone(node):
    await node.run_agent_until(lambda: node.looks > 5)
    assert not node.published.exists()
    node.problem = None
    await node.run_agent_until(node.published.exists)
    assert (node.published.read_text(), node.published.stat().st_mode & 0o777) == ("{}", 0o600)


async def test_it_outlasts_a_short_problem_and_goes_with_a_long_one(node, monkeypatch, caplog):
    node.published.write_text("{}")
    await node.run_agent_until(lambda: node.looks > 5)
    assert node.published.exists()
    monkeypatch.setattr(conflist, "GRACE", 0.01)
    await node.run_agent_until(
        lambda: "not ready until packets can reach other nodes: eth0 is gone" in caplog.text
    )
    assert not node.published.exists()


async def test_it_comes_back_when_it_is_removed(node):
    node.problem, removed = None, []

    def removed_twice():
        if node.published.exists():
            removed.append(node.published.unlink())
        return len(removed) == 2

    await node.run_agent_until(removed_twice)


async def test_a_write_that_fails_leaves_nothing_behind(node, tmp_path):
    node.published.mkdir()
    with pytest.raises(IsADirectoryError):
        await conflist.publish_while_well(node.staged, node.published, lambda: None)
    assert set(tmp_path.iterdir()) == {node.staged, node.published}
