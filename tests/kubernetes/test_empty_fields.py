"""With any field absent, null or empty, a policy or group is either rejected or enforced as specified.

The fields come from the schemas that kube-apiserver publishes, so a new field is covered when it is added.
The oracle (tests/computation) holds the meaning that upstream's source and the APIs give to each object.
"""

from __future__ import annotations

import copy
import json

import pytest
import pytest_asyncio

from apis.antrea.tiers import BUILT_IN
from client import resources
from client.errors import ApiError
from computation.graph import Graph
from lab import apply
from tests.computation.harness import upsert
from tests.computation.manifests import namespace, pod
from tests.computation.test_native_translation import cluster_policy, drop, tier
from tests.computation.world import World
from tests.controller.admission import end_to_end
from tests.controller.test_cluster_policies import DEFINITIONS, GATES
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.kubernetes, pytest.mark.asyncio(loop_scope="module")]

KINDS = [
    (resources.NETWORK_POLICIES, "NetworkPolicy", "default"),
    (resources.POLICIES, "NetworkPolicy", "default"),
    (resources.CLUSTER_POLICIES, "ClusterNetworkPolicy", ""),
    (resources.GROUPS, "Group", "default"),
    (resources.CLUSTER_GROUPS, "ClusterGroup", ""),
    (resources.CLUSTER_NETWORK_POLICIES, "ClusterNetworkPolicy", ""),
    (resources.ADMIN_NETWORK_POLICIES, "AdminNetworkPolicy", ""),
    (resources.BASELINE_ADMIN_NETWORK_POLICIES, "BaselineAdminNetworkPolicy", ""),
]
# Valid values, where the type does not give one. Other strings are "web" and other numbers 80.
VALUES = {
    "key": "app", "sameLabels": "app", "operator": "In", "matchLabels": {"app": "web"}, "port": 80, "end": 90,
    "cidr": "10.0.0.0/8", "except": "10.1.0.0/16", "networks": "10.0.0.0/8", "groupAddress": "225.1.2.3",
    "fqdn": "example.com", "domainNames": "example.com", "namespace": "default", "tier": "platform",
    "protocol": "TCP", "path": "/",
}  # fmt: skip
# Fields that an object needs to be valid, although its schema does not require them.
ALWAYS = {"key", "operator", "values", "cidr", "port", "sourcePort", "destinationPort"}
# The field to set in an object that is invalid while it is empty.
DEFAULT_CHOICES = ("podSelector", "namespaces", "icmp", "http", "match", "tcp", "number", "portNumber")
ABSENT = object()
EMPTY = {dict: {}, list: [], str: "", int: 0, bool: False}


def resolved(schema, definitions):
    if "allOf" in schema:
        return resolved(schema["allOf"][0], definitions)
    if "$ref" in schema:
        return resolved(definitions[schema["$ref"].rpartition("/")[2]], definitions)
    found = {**schema, "children": {}}
    for name, child in ({0: schema["items"]} if "items" in schema else schema.get("properties", {})).items():
        found["children"][name] = resolved(child, definitions)
    return found


def paths(schema, path=()):
    yield path
    for name, child in schema["children"].items():
        yield from paths(child, (*path, name))


def example(schema, path, name="spec"):
    """Return a small valid value that contains ``path``."""
    children = schema["children"]
    if 0 in children:
        return [example(children[0], path[1:], name)]
    if not children:
        plain = {"integer": 80, "number": 80, "boolean": True}.get(schema.get("type"), "web")
        return schema["enum"][0] if "enum" in schema else copy.copy(VALUES.get(name, plain))
    fields = {*schema.get("required", ()), *path[:1], *(ALWAYS & children.keys())}
    if not fields - {"scope"}:
        fields.update([choice for choice in DEFAULT_CHOICES if choice in children][:1])
    if name == "spec" and "appliedTo" in children and "appliedTo" not in path:
        fields.add("appliedTo")
    return {key: example(children[key], path[1:] if key in path[:1] else (), key) for key in sorted(fields)}


def variations(document, path):
    """Yield the document with the field at ``path`` absent, null and empty."""
    for value in (ABSENT, None, EMPTY):
        changed = parent = copy.deepcopy(document)
        for step in path[:-1]:
            parent = parent[step]
        if value is ABSENT:
            del parent[path[-1]]
        else:
            parent[path[-1]] = value and EMPTY[type(parent[path[-1]])]
        yield changed


def check_enforced(stored):
    """Compare the computed policy and groups with the oracle's."""
    objects = [tier(name, priority) for name, priority in BUILT_IN.items()]
    for number, (home, app) in enumerate([("default", "web"), ("default", "db"), ("other", "web")]):
        objects += [
            namespace(home, {"app": app}),
            pod(app, {"app": app}, namespace=home, ips=(f"10.0.0.{number + 1}",)),
        ]
    if stored["kind"].endswith("Group"):
        home = stored["metadata"].get("namespace", "")
        objects.append(cluster_policy(home=home, ingress=[drop({"group": "default"})]))
    world = World(*objects, {"spec": {}, **stored})
    expected = {
        name: frozenset().union(*group.members.values())
        for name, group in world.oracle.applied_to_groups().items()
    }
    assert world.all.members("appliedtogroups") == expected


def is_reported_invalid(stored):
    """The v1alpha1 kinds have no webhook. They fail closed instead (tests/computation/test_invalid.py)."""
    warnings = []
    upsert(Graph(warnings.append, fail_closed=True), stored)
    return stored["apiVersion"].endswith("/v1alpha1") and any("fail closed" in each for each in warnings)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def plane(shared_cluster, tmp_path_factory):
    async with end_to_end.installed(tmp_path_factory.mktemp("plane"), shared_cluster) as plane:
        await plane.create(*apply.read([DEFINITIONS]))
        await end_to_end.start(plane, L7NetworkPolicy=True, **GATES)
        yield plane


@pytest.mark.timeout(900)
@pytest.mark.parametrize("resource, kind, home", KINDS, ids=[f"{k}.{r.group}" for r, k, _ in KINDS])
async def test_an_object_is_rejected_or_enforced(plane, resource, kind, home):
    async def published_schema():
        definitions = (await plane.json(f"/openapi/v3/apis/{resource.api_version}"))["components"]["schemas"]
        found = [schema for name, schema in definitions.items() if name.endswith(f".{kind}")]
        return found and resolved(found[0]["properties"]["spec"], definitions)

    async def admit(document):
        """Return the object as it would be stored, or the message that rejects it."""
        try:
            return json.loads(
                await plane.kube.create(resource.path(namespace=home), document, {"dryRun": "All"})
            )
        except ApiError as error:
            if (
                error.status not in (400, 422)
                and "patch" not in error.message
                and "replace" not in error.message
            ):
                raise
            return error.message

    schema = await eventually(published_schema, f"the schema of {kind} is published", ignoring=API_ERRORS)
    head = {"apiVersion": resource.api_version, "kind": kind, "metadata": {"name": "default"}}
    await eventually(
        lambda: admit({**head, "spec": example(schema, ())}), "the webhooks respond", ignoring=API_ERRORS
    )
    results, failures = {}, []
    for path in paths(schema):
        valid = {**head, "spec": example(schema, path)}
        for document in (valid, *variations(valid, ("spec", *path))):
            key = json.dumps(document.get("spec", "absent"))
            if key in results:
                continue
            stored = results[key] = await admit(document)
            if isinstance(stored, dict) and not is_reported_invalid(stored):
                try:
                    check_enforced(stored)
                except Exception as error:
                    failures.append(f"{key}: {error!r:.150}")
        if isinstance(rejection := results[json.dumps(valid["spec"])], str):
            failures.append(f"the example for {path} is invalid: {rejection}")
    assert not failures, "\n".join(failures)
    assert any(isinstance(result, str) for result in results.values())
