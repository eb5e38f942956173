"""The scenario behind tests/data/multicluster/upstream.json, and the form in which its results are recorded.

The member ``east`` has a controller. The member ``west`` is only a token and the objects written with it.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import yaml

from antctl.kube.client import Object, name_of
from antctl.kube.merge import merge
from apis.multicluster import names
from client import resources
from tests.docs.pages import ROOT
from tests.kubernetes.accounts import account
from tests.kubernetes.clusterset import Site
from tests.support.waiting import eventually

DATA = ROOT / "tests/data/multicluster"
HUB, EAST = names.LEADER_NAMESPACE, names.MEMBER_NAMESPACE
_RECORDED = (
    resources.CLUSTER_SETS, resources.MEMBER_CLUSTER_ANNOUNCES, resources.RESOURCE_EXPORTS,
    resources.RESOURCE_IMPORTS, resources.GATEWAYS, resources.CLUSTER_INFO_IMPORTS,
    resources.LABEL_IDENTITIES, resources.SERVICE_IMPORTS, resources.SERVICES,
    resources.Resource("crd.antrea.io", "v1beta1", "clusternetworkpolicies"),
)  # fmt: skip
_OF_THE_API_SERVER = ("uid", "resourceVersion", "generation", "creationTimestamp", "managedFields")
_VARIABLE = ("lastTransitionTime", "touch-ts", "server", "clusterIP", "clusterIPs", "ips")


def resource(kind: str, name: str, namespace: str = HUB, **fields: Any) -> Object:
    version = f"{resources.MULTICLUSTER}/{'v1alpha2' if kind == 'ClusterSet' else 'v1alpha1'}"
    head = {"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": namespace}}
    return merge({}, fields, head)


def announce(member: str) -> Object:
    return resource(
        "MemberClusterAnnounce",
        f"member-announce-from-{member}",
        metadata={"annotations": {"touch-ts": datetime.now(UTC).isoformat(timespec="seconds")}},
        clusterID=member,
        clusterSetID="prod",
        leaderClusterID="hub",
    )


def west_exports(recorded: Object) -> Iterator[Object]:
    """Yield the recorded exports of east, changed to west's ID and addresses."""
    for key, export in recorded.items():
        if key.startswith(f"resourceexports/{HUB}/east-"):
            text = json.dumps({field: value for field, value in export.items() if field != "status"})
            for old, new in (("east", "west"), ("10.96.", "10.97."), ("10.10.", "10.11."), (".2.1", ".2.2")):
                text = text.replace(old, new)
            yield json.loads(text)


async def join_east(site: Site) -> None:
    await eventually(
        lambda: site.mc(f"init --clusterset prod --clusterid hub -n {HUB}"), ignoring=AssertionError
    )
    for obj in yaml.safe_load_all((DATA / "inputs.yaml").read_text()):
        await site.create(obj)
    await eventually(lambda: site.mc(f"join -f {site.join_file('east')} --wait 5m"), ignoring=AssertionError)


async def join_west(site: Site, recorded: Object) -> None:
    site.join_file("west")
    west = await site.account("west")
    for obj in (announce("west"), *west_exports(recorded)):
        await site.create(obj, west)


def snapshot(site: Site) -> Object:
    return {
        f"{kind.plural}/{obj['metadata'].get('namespace', '')}/{name_of(obj)}": _stable(obj)
        for kind in _RECORDED
        for obj in site.kube.items(kind.path())
        if kind is not resources.SERVICES or name_of(obj) == "antrea-mc-web"
    }


def _stable(value: Any, key: str = "") -> Any:
    if key in _VARIABLE:
        return "(varies)"
    if isinstance(value, dict):
        return {k: _stable(value[k], k) for k in sorted(value) if k not in _OF_THE_API_SERVER}
    if isinstance(value, list):
        items = [_stable(each) for each in value]
        return sorted(items, key=json.dumps) if key in ("subsets", "clusterStatuses", "conditions") else items
    return value


async def admission_results(site: Site, recorded: Object) -> dict[str, str]:
    """Send each request of admission.yaml as a dry run, and return the results by name."""
    objects = {name_of(each): each for each in west_exports(recorded)}
    objects |= {f"announce-{member}": announce(member) for member in ("east", "west", "north", "east-1")}
    objects["clusterset"] = resource(
        "ClusterSet", "prod", spec={"clusterID": "hub", "leaders": [{"clusterID": "hub"}]}
    )
    objects["gateway"] = resource("Gateway", "node-1", EAST, gatewayIP="192.0.2.9")
    bound = {"north": "north", "east-1": "east-1", "empty": "", "unbound": None, "outsider": "north"}
    callers = {"admin": None, "east": await site.account("east"), "west": await site.account("west")}
    subjects = [account("shop" if name == "outsider" else HUB, name) for name in bound]
    for subject, (name, cluster_id) in zip(subjects, bound.items(), strict=True):
        subject["metadata"]["annotations"] = {} if cluster_id is None else {names.CLUSTER_ID: cluster_id}
        await site.create_admin(subject)
        callers[name] = await site.account(name, subject["metadata"]["namespace"])
    results = {
        case: site.send(callers[caller], method, merge({}, changes, objects[name]), dryRun="All")
        for case, (caller, method, name, changes) in yaml.safe_load(
            (DATA / "admission.yaml").read_text()
        ).items()
    }
    for subject in subjects:
        site.send(None, "DELETE", subject)
    return results


def differences(expected: Any, actual: Any, path: str = "") -> Iterator[str]:
    """Yield "+ PATH" for each added field, "- PATH" for a missing one and "! PATH" for a changed one."""
    if isinstance(expected, list) and isinstance(actual, list):
        expected, actual = dict(enumerate(expected)), dict(enumerate(actual))
    if isinstance(expected, dict) and isinstance(actual, dict):
        for key in expected | actual:
            yield from differences(expected.get(key), actual.get(key), f"{path} {key}")
    elif (expected or None) != (actual or None):
        yield f"{'+' if expected is None else '-' if actual is None else '!'}{path}: {expected} -> {actual}"
