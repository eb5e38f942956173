"""``antctl upgrade api-storage``: rewrite Antrea's objects, so that old versions can leave their CRDs.

kube-apiserver stores every update in the storage version, even one that changes nothing.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import click

from antctl.api.lookup import fetch
from antctl.api.mode import Mode
from antctl.api.session import Session, refusal
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.errors import CommandError
from antctl.output import decode
from client.resources import ANTREA, CUSTOM_RESOURCE_DEFINITIONS, Resource

PAGE = 200  # objects
ATTEMPTS = 5  # to update an object that others change too

Object = dict[str, Any]


def build(command: Spec, mode: Mode) -> click.Command:
    options = [
        click.Option(
            ["--crds"],
            multiple=True,
            callback=lambda _context, _option, values: ",".join(values),
            metavar="NAMES",
            help="only these CRDs, such as egresses.crd.antrea.io,groups.crd.antrea.io",
        ),
        click.Option(["--dry-run"], is_flag=True, help="check the updates, but store nothing"),
    ]
    return leaf(command, mode, run, options=options, output=None)


def run(session: Session, flags: dict[str, str], arguments: list[str], form: str) -> str:
    if arguments:
        raise CommandError(f'unexpected argument "{arguments[0]}": name CRDs with --crds')
    crds = {
        crd["metadata"]["name"]: crd
        for crd in _list(session, CUSTOM_RESOURCE_DEFINITIONS)
        if crd["metadata"]["name"].endswith(f".{ANTREA}")
    }
    if not crds:
        raise CommandError("the cluster has no CRDs of Antrea; for another cluster use -k or $KUBECONFIG")
    for name in sorted(set(filter(None, flags.get("crds", "").split(","))) or crds):
        if name in crds:
            Migration(session, crds[name], dry_run="dry-run" in flags).run()
        else:
            _report(f'Skip CRD "{name}" which is not created by Antrea.')
    return ""


class Migration:
    """Moves the objects of one CRD to its storage version. It is safe to interrupt and to repeat."""

    def __init__(self, session: Session, crd: Object, *, dry_run: bool) -> None:
        spec = crd["spec"]
        version = next(each["name"] for each in spec["versions"] if each["storage"])
        self._session = session
        self._crd = crd
        self._resource = Resource(spec["group"], version, spec["names"]["plural"])
        self._title = f'CRD "{crd["metadata"]["name"]}"'
        self._query = {"dryRun": "All"} if dry_run else {}

    def run(self) -> None:
        """Raises CommandError; ``status.storedVersions`` is then unchanged."""
        if len(self._crd["spec"]["versions"]) == 1:
            _report(f"Skip upgrading {self._title} since it only has one version.")
        elif self._crd["status"]["storedVersions"] == [self._resource.version]:
            _report(f"Skip upgrading {self._title} since all stored objects are in the storage version.")
        else:
            self._rewrite_objects()
            self._update_stored_versions()

    def _rewrite_objects(self) -> None:
        # List everything first: a continue token expires after a few minutes.
        if objects := list(_list(self._session, self._resource)):
            _report(f"Upgrading {len(objects)} objects of {self._title}.")
            count, note = sum(map(self._rewrite, objects)), " (dry run)" if self._query else ""
            _report(f"Successfully upgraded {count} objects of {self._title}.{note}")

    def _rewrite(self, item: Object) -> bool:
        """Update an object without changing it. Return False if it has been deleted."""
        namespace, name = item["metadata"].get("namespace", ""), item["metadata"]["name"]
        path = self._resource.path(name, namespace)
        title = f"object {f'{namespace}/{name}'.lstrip('/')} of {self._title}"
        for _ in range(ATTEMPTS):
            answer = self._session.request(path, self._query, method="PUT", body=item)
            if answer.status < 400:
                return True
            current = self._session.request(path)
            if current.status == 404:
                _report(f"Skip upgrading {title} which is not found.")
                return False
            if answer.status != 409 or current.status >= 400:
                break
            _report(f"Got conflict error when upgrading {title}, retry upgrading.")
            item = decode(current.body)
        raise CommandError(f"error upgrading {title}: {refusal(path, answer)}; fix this and run it again")

    def _update_stored_versions(self) -> None:
        path = CUSTOM_RESOURCE_DEFINITIONS.path(self._crd["metadata"]["name"], subresource="status")
        body = {
            **self._crd,  # its resourceVersion detects a change of the storage version
            "apiVersion": CUSTOM_RESOURCE_DEFINITIONS.api_version,
            "kind": "CustomResourceDefinition",
            "status": {**self._crd["status"], "storedVersions": [self._resource.version]},
        }
        answer = self._session.request(path, self._query, method="PUT", body=body)
        if answer.status == 409:
            raise CommandError(
                f"The {self._title} unexpectedly changed during the upgrade, so objects may still be stored "
                "in another version: run the command again"
            )
        if answer.status >= 400:
            raise CommandError(f"error updating {self._title} status.storedVersions: {refusal(path, answer)}")


def _list(session: Session, resource: Resource) -> Iterator[Object]:
    query = {"limit": str(PAGE)}
    while True:
        page = fetch(session, resource.path(), f"failed to list {resource.full_name}", query)
        yield from page["items"]
        query["continue"] = page["metadata"].get("continue", "")
        if not query["continue"]:
            return


def _report(text: str) -> None:
    click.echo(text, err=True)
