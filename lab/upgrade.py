"""Prepare a lab that an older release started for the processes of this version."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

from apis.kubernetes import webhooks
from client.rest import JSON_PATCH, RestClient
from lab import apply, bootstrap
from lab.directory import write_atomically
from lab.errors import LabError
from lab.handle import Lab, Say
from lab.processes import TOKEN_VARIABLE
from lab.supervisor import flows, plan
from runtime.version import VERSION


def prepare(lab: Lab, processes: Iterable[str], environment: Path, say: Say) -> None:
    """Prepare to restart processes from ``environment``. Does nothing if this version started the lab.

    Raises LabError.
    """
    if lab.status().get("version") == VERSION:
        return
    plan.program_in(environment, "antrea-agent")  # reject a mistake before changing anything
    for process in processes:
        lab.process(process)
    if not (applied := lab.directory.path / f"manifests-{VERSION}").exists():
        say(f"another release started this lab; applying the manifests of {VERSION}")
        asyncio.run(_apply_manifests(lab))
        applied.touch()
    for agent in asyncio.run(_bind_tokens(lab)):
        if lab.process(agent)["state"] != "stopped":
            say(f"restarting {agent} with a token that is bound to its node")
            lab.stop_process(agent)
            lab.start_process(agent)
    try:
        lab.call("list-operations")
    except LabError as error:  # every supervisor rejects an unknown operation with a list of its own
        if "replace-process" not in str(error):
            _start_adapter(lab)


async def remove_obsolete_webhooks(client: RestClient, documents: Iterable[apply.Document]) -> None:
    """Remove the webhooks that the manifests lack from their existing configurations."""
    for document in documents:
        if document["kind"] in webhooks.KINDS:
            collection, _ = await apply.Applier(client).path(document)
            path = f"{collection}/{document['metadata']['name']}"
            if patch := webhooks.removal_patch((await client.request("GET", path)).json(), document):
                await client.patch(path, patch, JSON_PATCH)


async def _apply_manifests(lab: Lab) -> None:
    async with lab.client() as client:
        await remove_obsolete_webhooks(client, apply.read(bootstrap.MANIFESTS))
        await bootstrap.apply_all(client, lab.directory.facts())
        if flows.configuration_file(lab.directory).exists():
            await apply.apply_all(client, apply.read([flows.ACCESS]))


async def _bind_tokens(lab: Lab) -> list[str]:
    """Replace the agents' shared token, and return the agents that got a new one."""
    directory, facts = lab.directory, lab.directory.facts()
    shared, changed = str(bootstrap.component_kubeconfig(directory, "antrea-agent")), []
    async with lab.client() as client:
        for node in map(directory.node, directory.nodes()):
            if shared in (text := node.agent_config.read_text()):
                await bootstrap.write_agent_kubeconfig(client, directory, facts, node)
                write_atomically(
                    node.agent_config, text.replace(shared, str(bootstrap.agent_kubeconfig(node)))
                )
                changed.append(f"{node.name}/antrea-agent")
    return changed


def _start_adapter(lab: Lab) -> None:
    with lab.directory.supervisor_log.open("ab") as log:
        adapter = subprocess.Popen(
            [sys.executable, "-m", "lab.supervisor.adapter", lab.name],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=log,
            env={**os.environ, TOKEN_VARIABLE: lab.directory.facts().token},
            start_new_session=True,
            cwd="/",
        )
    assert adapter.stdout is not None
    with adapter.stdout:
        if not adapter.stdout.readline():
            raise LabError(f"the adapter for the lab's supervisor failed; see {lab.directory.supervisor_log}")
