"""What-if against a real kube-apiserver: its merge is kubectl's, and a team needs only its own Namespace."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from pathlib import Path

import pytest
import pytest_asyncio

from antctl import main
from antctl.repository import manifests, merge, workloads
from apiserver.errors import StatusError
from client import kubeconfig
from client.errors import ApiError
from client.resources import LOCAL_CHANGE_REVIEWS, SERVICE_ACCOUNTS
from client.rest import RestClient
from controller.features.whatif import reviews
from controller.features.whatif.scheduler import Scheduler
from lab.apply import apply_all
from runtime.manifestfiles import Document, parse
from tests.controller.control_plane import ControlPlane, running
from tests.kubernetes import binaries
from tests.kubernetes.cluster import Cluster
from tests.support.waiting import API_ERRORS, eventually
from tests.support.whatif import antrea_policy, connections, deployment, manifest, pod, policy

pytestmark = [pytest.mark.kubernetes, pytest.mark.asyncio(loop_scope="module")]

WhatIf = Callable[..., Awaitable[tuple[int, str, str]]]

WEB = "web-5d9c7-x7k2p"
DB = "podSelector: {matchLabels: {app: db}}"
DB_RULES = DB + ", ingress: [{from: [{podSelector: {matchLabels: {role: reader}}}]}]"
GUARD = """tier: securityops, priority: 1, appliedTo: [{podSelector: {matchLabels: {app: db}}}],
  ingress: [{name: secret-rule, action: Drop, from: [{podSelector: {matchLabels: {role: guest}}}]}]"""
OWN = deployment("web", "role: reader", 80) + pod("db", "app: db", 5432) + policy("db", DB_RULES)
OTHERS = (
    pod(WEB, "app: web, role: reader, pod-template-hash: 5d9c7", 80, 15090)  # with an injected port
    + (pod("secret-pod", "app: vault", 8200) + policy("secret-policy", "")).replace("shop", "bank")
    + manifest("crd.antrea.io/v1beta1", "ClusterNetworkPolicy", "guard", GUARD, "")
)
ACCOUNT = """---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: ROLE, namespace: shop}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: ROLE, namespace: shop}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: ROLE}
subjects: [{kind: ServiceAccount, name: ROLE, namespace: shop}]
"""


async def post(config: Path, spec: object, namespace: str = "shop") -> bytes:
    async with RestClient(await kubeconfig.load(str(config))) as client:
        return await client.create(LOCAL_CHANGE_REVIEWS.path(namespace=namespace), {"spec": spec})


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def plane(
    shared_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory
) -> AsyncIterator[ControlPlane]:
    async with running(tmp_path_factory.mktemp("controller"), shared_cluster) as started:
        yield started


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def users(shared_cluster: Cluster, plane: ControlPlane) -> dict[str, Path]:
    """The kubeconfigs of the administrator, and of accounts with the roles view and edit in shop."""
    cluster = shared_cluster
    for name in ("shop", "bank"):
        await apply_all(cluster.kube, parse(manifest("v1", "Namespace", name, "", ""), "test"))
        await eventually(
            partial(cluster.get, SERVICE_ACCOUNTS.path("default", name)),
            "a default account",
            ignoring=API_ERRORS,
        )
    accounts = "".join(ACCOUNT.replace("ROLE", role) for role in ("view", "edit"))
    cluster.kubectl("apply", "--validate=false", "-f", "-", input=OWN + OTHERS + accounts)
    configs = {role: await cluster.account(role, "shop") for role in ("view", "edit")}
    for role, config in configs.items():
        await eventually(partial(post, config, {}), f"the role {role} is aggregated", ignoring=API_ERRORS)
    return {**configs, "admin": cluster.kubeconfig}


@pytest.fixture
def what_if(users: dict[str, Path], tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> WhatIf:
    async def run(user: str, change: str, *words: str) -> tuple[int, str, str]:
        if change:
            (tmp_path / "new.yaml").write_text(change)
            words += "-f", str(tmp_path / "new.yaml")
        code = await asyncio.to_thread(
            main.run, ["antctl", "what-if", "-k", str(users[user]), "-o", "json", *words]
        )
        return code, *capsys.readouterr()

    return run


def staged(text: str) -> str:
    return text.replace(
        "namespace: shop", "namespace: shop, annotations: {policy.antrea.io/enforcement: audit}"
    )


UPDATES = [
    (policy("p", "ingress: [{}]"), policy("p", "ingress: [{}], egress: [{ports: [{port: 53}]}]")),
    (policy("p", "egress: [{}]"), policy("p", "")),
    (policy("p", "policyTypes: [Ingress]"), policy("p", "egress: [{}]")),
    (policy("p", ""), policy("p", "policyTypes: null, egress: [{}]")),
    (policy("p", ""), policy("p", "policyTypes: [], egress: [{}]")),
    (policy("p", DB_RULES), policy("p", "podSelector: {}")),
    (policy("p", DB_RULES), policy("p", "podSelector: null, ingress: []")),
    (policy("p", DB_RULES), policy("p", "podSelector: {matchLabels: null}, ingress: null")),
    (policy("p", DB_RULES), policy("p", "podSelector: {matchLabels: {role: x}}, ingress: [{from: null}]")),
    (policy("p", "ingress: [null]"), policy("p", DB)),
    (staged(policy("p", "")), policy("p", "")),
    (staged(antrea_policy("p", "tier: platform, ingress: [{action: Drop}]")), antrea_policy("p", "")),
    (
        antrea_policy("p", "tier: platform"),
        antrea_policy("p", "tier: null, egress: [{action: Drop, to: null}]"),
    ),
    (deployment("p", "a: b", 80, 81), deployment("p", "c: d", 81, 82)),
    (deployment("p", "", 80), deployment("p", "")),
    (deployment("p", "", 80), deployment("p", "", 81).replace("name: c", "name: d")),
    (
        manifest("v1", "Namespace", "p", "", "labels: {a: b}"),
        manifest("v1", "Namespace", "p", "", "labels: {c: d}"),
    ),
]


def relevant(document: Document) -> object:
    """Return the part of an object that affects connections."""
    (entry,) = manifests.entries([("test", document)], "", [])
    if entry.kind is None:
        template = workloads.read(entry, document).template
        return template.metadata.labels, {each.container_port for each in template.spec.declared_ports()}
    value = manifests.decode(entry, entry.kind, document)
    if not entry.kind.strict:
        return {key: text for key, text in value.metadata.labels.items() if "/" not in key}
    return value.metadata.staged, {name: each for name, each in document["spec"].items() if each}


@pytest.mark.parametrize("verb", ["apply", "create"])
async def test_the_merge_is_that_of_kubectl_apply(shared_cluster: Cluster, verb: str) -> None:
    def kubectl(verb: str, text: str) -> list[Document]:
        done = shared_cluster.kubectl(verb, "--validate=false", "-o", "json", "-f", "-", input=text)
        return parse(done.stdout, "kubectl")

    first, second = (
        "".join(each.replace("name: p,", f"name: {verb}-{n},") for n, each in enumerate(texts)).replace(
            "shop", "default"
        )
        for texts in zip(*UPDATES, strict=True)
    )
    results = kubectl(verb, first), kubectl("apply", second)
    for old, new, stored, updated in zip(parse(first, ""), parse(second, ""), *results, strict=True):
        assert relevant(merge.with_defaults(old)) == relevant(stored), old
        assert relevant(merge.merged(merge.last_applied(stored), new, stored)) == relevant(updated), new


@pytest.mark.parametrize("user", ["admin", "view"])
async def test_stored_policy_types_hide_a_new_section(what_if: WhatIf, user: str) -> None:
    change = OWN.replace(DB_RULES, DB_RULES + ", egress: [{ports: [{port: 53}]}]")
    code, out, err = await what_if(user, change + manifest("v1", "Namespace", "shop", "", ""))
    assert code == 0, out + err
    assert "egress section that does nothing" in out


async def test_a_rollout_changes_the_running_pods(what_if: WhatIf) -> None:
    _, out, _ = await what_if("admin", deployment("web", "", 80))
    assert connections(out) == {f"Closes {WEB} db 5432"}


async def test_the_api_server_validates_a_policy_and_stores_nothing(
    what_if: WhatIf, shared_cluster: Cluster
) -> None:
    code, _, err = await what_if("admin", antrea_policy("p", "").replace("priority: 1", "priority: 99999"))
    assert code == 1
    assert "new.yaml:2: NetworkPolicy p would be rejected" in err
    assert (await what_if("admin", antrea_policy("p", "ingress: [{action: Drop}]")))[0] == 2
    assert not (await shared_cluster.get("/apis/crd.antrea.io/v1beta1/namespaces/shop/networkpolicies"))[
        "items"
    ]


async def test_a_null_field_counts_as_absent(what_if: WhatIf, shared_cluster: Cluster) -> None:
    peer = "{podSelector: {matchExpressions: [{key: app, operator: Exists, values: null}]}}"
    draft = antrea_policy("p", f"ingress: [{{action: Drop, from: [{peer}]}}]")
    assert "created" in shared_cluster.kubectl("create", "--dry-run=server", "-f", "-", input=draft).stdout
    code, _, err = await what_if("view", draft)
    assert code == 2, err


async def test_a_custom_resource_matters_only_if_it_differs_from_the_stored_one(
    what_if: WhatIf, shared_cluster: Cluster
) -> None:
    definition = manifest(
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        "databases.example.com",
        "group: example.com, scope: Namespaced, names: {kind: Database, plural: databases}, versions: "
        "[{name: v1, served: true, storage: true, schema: {openAPIV3Schema: "
        "{type: object, x-kubernetes-preserve-unknown-fields: true}}}]",
        "",
    )
    database = manifest("example.com/v1", "Database", "main", "instances: 2, image: 'sql:1'")
    assert (await what_if("admin", database))[0] == 1
    shared_cluster.kubectl("apply", "--validate=false", "-f", "-", input=definition)
    shared_cluster.kubectl("wait", "--for=condition=Established", "crd/databases.example.com")
    shared_cluster.kubectl("apply", "--validate=false", "-f", "-", input=database)
    assert (await what_if("admin", database.replace("sql:1", "sql:2")))[0] == 0
    code, _, err = await what_if("admin", database.replace("instances: 2, ", ""))
    assert (code, "Database/shop/main may create Pods" in err) == (1, True)


async def test_a_service_that_leads_elsewhere_does_not_pass(what_if: WhatIf, shared_cluster: Cluster) -> None:
    service = manifest("v1", "Service", "sql", "selector: {app: db}, ports: [{port: 80, targetPort: 5432}]")
    shared_cluster.kubectl("apply", "--validate=false", "-f", "-", input=service)
    moved = service.replace("5432", "missing")
    assert [(await what_if(user, service))[0] for user in ("admin", "edit")] == [0, 0]
    assert f"Closes {WEB} service/sql 80" in connections((await what_if("admin", moved))[1], "OtherPeers")
    code, _, err = await what_if("edit", moved)
    assert (code, "Service sql leads to other Pods or ports" in err) == (1, True)


async def test_a_team_cannot_preview_deleting_a_cluster_policy(what_if: WhatIf) -> None:
    code, _, err = await what_if("view", "", "-n", "shop", "--delete", "acnp/guard")
    assert code == 1
    assert "acnp/guard is cluster-scoped" in err


async def test_a_kustomization_is_built(
    what_if: WhatIf, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(binaries.require("kubectl").parent))
    for name, text in {
        "base/kustomization.yaml": "resources: [deny.yaml]",
        "base/deny.yaml": policy("deny", "podSelector: {}"),
        "live/kustomization.yaml": "{namespace: shop, resources: [../base], patches: [{path: patch.yaml}]}",
        "live/patch.yaml": policy("deny", "policyTypes: [Egress], podSelector: {matchLabels: {app: web}}"),
        "live/unused.yaml": policy("unused", ""),
    }.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text.replace(", namespace: shop", ""))
    _, out, _ = await what_if("admin", "", "-f", str(tmp_path))
    assert connections(out) == {f"Closes {WEB} db 5432"}
    assert json.loads(out)["notes"] == [
        f"skipped {tmp_path}/live/unused.yaml: no kustomization lists it",
        "connections in use are not marked: no flow aggregator is installed",
    ]


@pytest.mark.parametrize("user", ["view", "edit"])
async def test_a_team_learns_only_the_name_and_tier_of_a_cluster_policy(what_if: WhatIf, user: str) -> None:
    code, out, err = await what_if(user, deployment("web", "role: guest", 80))
    assert code == 2, err
    assert f"Closes {WEB} db 5432" in connections(out)
    assert "AntreaClusterNetworkPolicy:guard in tier securityops denies it" in out
    assert "secret" not in out
    assert "bank" not in out


async def test_a_team_previews_a_deletion(what_if: WhatIf) -> None:
    _, out, _ = await what_if("view", "", "-n", "shop", "--delete", "netpol/db")
    assert connections(out) == {"MayOpen */* db any port"}


async def test_draft_selectors_reveal_nothing_about_other_namespaces(what_if: WhatIf) -> None:
    def draft(namespace: str, app: str) -> str:
        peer = f"namespaceSelector: {{matchLabels: {{kubernetes.io/metadata.name: {namespace}}}}}"
        return policy(
            "p", f"{DB}, ingress: [{{from: [{{{peer}, podSelector: {{matchLabels: {{app: {app}}}}}}}]}}]"
        )

    drafts = draft("bank", "vault"), draft("bank", "none"), draft("none", "vault")
    known_pods = [connections((await what_if("admin", each))[1]) for each in drafts]
    assert known_pods == [{"Opens bank/secret-pod db 5432"}, set(), set()]
    (answer,) = {await what_if("view", each) for each in drafts}
    assert connections(answer[1]) == {"MayOpen */* db any port"}


async def test_a_team_is_refused_in_another_namespace(users: dict[str, Path], what_if: WhatIf) -> None:
    with pytest.raises(ApiError) as refused:
        await post(users["edit"], {}, "bank")
    assert refused.value.status == 403
    code, _, err = await what_if("edit", policy("p", "").replace("shop", "bank"))
    assert code == 1
    assert "use -n with a Namespace in which you have the role view" in err


INVALID = {
    "outside Namespace shop": {"manifests": policy("secret-policy", "").replace("shop", "bank")},
    "cannot be reviewed in a Namespace": {
        "delete": [{"apiVersion": "crd.antrea.io/v1beta1", "kind": "ClusterNetworkPolicy", "name": "guard"}]
    },
    "unknown field spec.ingres": {"manifests": policy("p", "ingres: []")},
    "more than 2,000 objects": {"manifests": '{"apiVersion": "v1", "kind": "Pod"}' * 2001},
    "Review is invalid": {"delete": [{"name": "db"}]},
}


@pytest.mark.parametrize("message", INVALID)
async def test_an_invalid_review_is_rejected(users: dict[str, Path], message: str) -> None:
    with pytest.raises(ApiError, match=message) as refused:
        await post(users["view"], INVALID[message])
    assert refused.value.status == 400


@pytest.mark.parametrize(
    ("limit", "value", "message"),
    [
        ("MAX_STORED_BYTES", 100, "larger than"),
        ("TIMEOUT_SECONDS", 0, "did not finish"),
        ("CPU_SECONDS", 1, "1 s of processor time"),
    ],
)
async def test_a_review_stops_at_its_limits(
    shared_cluster: Cluster, monkeypatch: pytest.MonkeyPatch, limit: str, value: int, message: str
) -> None:
    monkeypatch.setattr(reviews, limit, value)
    ports = json.dumps([{"port": port} for port in range(1, 40000, 2)])
    spec = {"manifests": pod("a", "") + policy("p", f"egress: [{{ports: {ports}}}]")}
    scheduler = Scheduler(1)
    endpoint = reviews.ChangeReviews(shared_cluster.kube, lambda _: True, scheduler)
    with pytest.raises(StatusError, match=message):
        await endpoint.review("shop", "team", partial(asyncio.sleep, 0, json.dumps({"spec": spec}).encode()))
    assert scheduler.usage().used == 0


async def test_a_review_past_the_size_limit_is_rejected(plane: ControlPlane) -> None:
    with pytest.raises(ApiError, match="limit is 2097152"):
        await plane.direct.create(LOCAL_CHANGE_REVIEWS.path(namespace="shop"), b" " * (2 * 2**20 + 1))


async def test_stalled_requests_do_not_delay_another_namespace(shared_cluster: Cluster) -> None:
    endpoint = reviews.ChangeReviews(shared_cluster.kube, lambda _: True, Scheduler(1))
    empty = partial(asyncio.sleep, 0, b'{"spec": {}}')
    async with asyncio.TaskGroup() as tasks:
        stalled = [tasks.create_task(endpoint.review(name, name, asyncio.Future)) for name in "abc"]
        await asyncio.sleep(0)
        with pytest.raises(StatusError, match="limit of 1 pending change reviews") as refused:
            await endpoint.review("a", "other", empty)
        assert refused.value.code == 429
        assert (await endpoint.review("shop", "team", empty))["status"]["changes"] == []
        for task in stalled:
            assert task.cancel()
