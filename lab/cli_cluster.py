"""antrea-lab cluster: simulate failures of whole clusters in a ClusterSet."""

from __future__ import annotations

import asyncio

import click

from lab.clusterset import ClusterSet
from lab.console import name_option, reporting, say

_member = click.argument("member", metavar="CLUSTER")


@click.group()
def cluster() -> None:
    """Partition or power off the clusters of a ClusterSet."""


@cluster.command()
@name_option
@click.option(
    "--only",
    type=click.Choice(["nodes", "api"]),
    help="Drop only the traffic between nodes, or only that between members and the leader's API.",
)
@_member
@reporting
def partition(name: str, only: str | None, member: str) -> None:
    """Drop the traffic between a cluster and the others."""
    asyncio.run(ClusterSet(name).partition(member, only or "all"))
    say(f"{member} is partitioned; `antrea-lab cluster reconnect {member}` ends that")


@cluster.command()
@name_option
@_member
@reporting
def reconnect(name: str, member: str) -> None:
    """End a cluster's partition."""
    asyncio.run(ClusterSet(name).reconnect(member))
    say(f"{member} is connected")


@cluster.command("power-off")
@name_option
@_member
@reporting
def power_off(name: str, member: str) -> None:
    """Stop a member's nodes and controller abruptly."""
    asyncio.run(ClusterSet(name).power_off(member))
    say(f"{member} has no power")


@cluster.command("power-on")
@name_option
@_member
@reporting
def power_on(name: str, member: str) -> None:
    """Start a member again, with its pods."""
    asyncio.run(ClusterSet(name).power_on(member))
    say(f"{member} has power")
