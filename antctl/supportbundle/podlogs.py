"""Fetch a Pod's logs through the Kubernetes API, when its process cannot provide a bundle."""

from __future__ import annotations

import tarfile
import tempfile
from pathlib import Path
from typing import Any, BinaryIO

from antctl.api.controller import CONTROLLER_INFO
from antctl.api.durations import duration
from antctl.api.lookup import AGENT_INFOS, fetch
from antctl.api.session import Session, status_message
from antctl.errors import CommandError
from antctl.output.text import to_yaml
from antctl.supportbundle.source import SILENCE, new_file


def collect(session: Session, target: Path, since: str = "", node: str = "") -> None:
    """Write an agent's or the controller's Pod logs as a bundle. Raises CommandError if there are none."""
    component = "antrea-agent" if node else "antrea-controller"
    query = {"labelSelector": f"app=antrea,component={component}"}
    if node:
        query["fieldSelector"] = f"spec.nodeName={node}"
    pods = fetch(session, "/api/v1/pods", f"error when listing Pods of {component}", query).get("items")
    if not pods:
        raise CommandError(f"there is no Pod of {component}")
    information = ("agentinfo", f"{AGENT_INFOS}/{node}") if node else ("controllerinfo", CONTROLLER_INFO)
    complaints: list[str] = []
    with (
        new_file(target) as file,
        tarfile.open(fileobj=file, mode="w:gz") as archive,
        tempfile.TemporaryFile(dir=target.parent) as part,  # has no name, so a kill leaves nothing
    ):
        found = False
        for pod in pods:
            spec = pod["spec"]
            for container in (*(spec.get("initContainers") or ()), *spec["containers"]):
                name = container["name"]
                complaint = _log(session, pod["metadata"], name, since, part)
                if complaint:
                    complaints.append(f"{name}: {complaint}")
                    continue
                found = True
                folder_name = name.removeprefix("antrea-")
                _add(archive, part, f"logs/{folder_name}/{pod['metadata']['name']}.{name}.log")
        if not found:
            raise CommandError("; ".join(complaints))
        name, path = information
        try:
            text = to_yaml(fetch(session, path, f"error when getting {name}"))
        except CommandError as error:
            text = f"# {error}\n"
        part.seek(0)
        part.write(text.encode())
        _add(archive, part, name)


def _add(archive: tarfile.TarFile, part: BinaryIO, name: str) -> None:
    """Add the file's content up to its current position."""
    part.truncate()
    part.seek(0)
    archive.addfile(archive.gettarinfo(arcname=name, fileobj=part), part)


def _log(session: Session, pod: dict[str, Any], container: str, since: str, part: BinaryIO) -> str:
    """Write a container's log to a file. Return the reason if that fails."""
    query = {"container": container}
    if since:
        query["sinceSeconds"] = str(max(1, round(duration(since, "--since"))))
    path = f"/api/v1/namespaces/{pod['namespace']}/pods/{pod['name']}/log"
    part.seek(0)
    answer = session.request(path, query, accept="*/*", sink=part, silence=SILENCE)
    return status_message(answer) if answer.status >= 400 else ""
