"""Return a running lab to its initial state."""

from __future__ import annotations

import json
import os
from subprocess import CalledProcessError
from typing import Any

from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from lab.handle import Lab
from tests.support.lab import agent_get
from tests.support.waiting import eventually

Snapshot = dict[str, object]  # the labels and spec of each object, by API path
DAEMONS = {"antrea-agent", "antrea-controller"}
IGNORED = {"antreaagentinfos", "antreacontrollerinfos", "events", "leases"}  # created at any time
COMPUTED_POLICIES = "/apis/controlplane.antrea.io/v1beta2/networkpolicies"
TIMEOUT = 15.0  # seconds; after that, a new lab is cheaper
RESTARTING = (ApiError, ConnectionFailed, CalledProcessError, json.JSONDecodeError)


async def snapshot(lab: Lab) -> Snapshot:
    async with lab.client() as client:
        return await _objects(client, await _resources(client))


async def reset(lab: Lab, initial: Snapshot, timeout: float = TIMEOUT) -> None:
    """Delete new objects, Events and audit logs, and wait until the agents have no Pods or policies.

    Raises AssertionError if a process is down, or an initial object was changed.
    """
    down = [each["name"] for each in lab.status()["processes"] if each["state"] != "running"]
    assert not down, f"these processes are not running: {down}"
    async with lab.client() as client:
        resources = await _resources(client)

        async def delete_new_objects() -> list[str]:
            found = await _objects(client, resources)
            changed = [path for path in initial if found.get(path) != initial[path]]
            assert not changed, f"these objects were changed or deleted: {changed}"
            remaining = []
            for path in sorted(found.keys() - initial.keys(), reverse=True):  # a Namespace after its content
                try:
                    await client.delete(path, {"gracePeriodSeconds": 0})
                    remaining.append(path)
                except ApiError as error:  # it is gone, or an object that comes later refers to it
                    remaining.append(f"{path}: {error}")
            return remaining

        async def derived_state() -> list[Any]:
            found = await _list(client, COMPUTED_POLICIES)
            for node in lab.directory.nodes():
                found += json.loads(agent_get(lab, node, "/podinterfaces")) or []
                found += json.loads(agent_get(lab, node, "/networkpolicies"))["items"]
            return found

        for step in (delete_new_objects, derived_state):
            await eventually(step, equals=[], timeout=timeout, interval=0.3, ignoring=RESTARTING)
        for namespace in {each["metadata"]["namespace"] for each in await _list(client, "/api/v1/events")}:
            await client.delete(f"/api/v1/namespaces/{namespace}/events")
    for node in lab.directory.nodes():
        for log in lab.directory.node(node).log.glob("networkpolicy/np.log"):
            os.truncate(log, 0)


async def _list(client: RestClient, path: str, key: str = "items") -> list[Any]:
    return json.loads(await client.get(path)).get(key) or []


async def _resources(client: RestClient) -> list[tuple[str, str]]:
    """Return the path prefix and plural of each resource that the Kubernetes API stores."""
    services = await _list(client, "/apis/apiregistration.k8s.io/v1/apiservices")
    aggregated = {each["spec"]["group"] for each in services if each["spec"].get("service")}
    groups = [each for each in await _list(client, "/apis", "groups") if each["name"] not in aggregated]
    prefixes = {"/api/v1": ""} | {
        f"/apis/{version['groupVersion']}": group["name"] for group in groups for version in group["versions"]
    }
    found = {}
    for prefix, group in prefixes.items():
        for each in await _list(client, prefix, "resources"):
            if {"list", "delete"} <= set(each["verbs"]) and each["name"] not in IGNORED:
                found.setdefault((group, each["name"]), (prefix, each["name"]))
    return list(found.values())


async def _objects(client: RestClient, resources: list[tuple[str, str]]) -> Snapshot:
    """List all objects except those that only Antrea's daemons have written."""
    found: Snapshot = {}
    for prefix, plural in resources:
        for each in await _list(client, f"{prefix}/{plural}"):
            metadata = each["metadata"]
            managers = {entry["manager"] for entry in metadata.get("managedFields", ())}
            if managers and managers <= DAEMONS:
                continue
            scope = f"/namespaces/{metadata['namespace']}" if metadata.get("namespace") else ""
            found[f"{prefix}{scope}/{plural}/{metadata['name']}"] = metadata.get("labels"), each.get("spec")
    return found
