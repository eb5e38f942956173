"""Check what-if's marks and verify in the lab of docs/tasks/flows.md, as an administrator and as a team."""

from __future__ import annotations

import json
from pathlib import Path

import yaml

from lab.addressing import OUTSIDE
from lab.handle import Lab
from tests.docs.reader import LabReader
from tests.support.waiting import wait_until
from tests.support.whatif import antrea_policy, pod, policy

OLD, NEW = "web-5d9c7b6f4-x7k2p", "web-7c4b8d9f5-q2w4z"
FILES = {
    "old": pod(OLD, "app: web") + pod("db", "app: db", 5432, 9187),
    "new": pod(NEW, "app: web"),
    "only-web": policy(
        "db",
        "podSelector: {matchLabels: {app: db}}, "
        "ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]}]",
    ),
    "isolate": policy("isolate", "podSelector: {}, policyTypes: [Ingress, Egress]"),
    "no-domain": antrea_policy(
        "no-domain", "tier: emergency, egress: [{action: Drop, to: [{fqdn: '*.example.com'}]}]"
    ).replace("shop", "domains"),
    "expect": """expect:
- {from: "shop/{app=web}", to: "service/shop/db:5432", verdict: allow}
- {from: 0.0.0.0/0, to: shop/db, verdict: deny}
- {from: {except: "shop/{app=web}"}, to: shop/db, verdict: deny}
""",
}


def check_usage_and_expectations(lab: Lab, reader: LabReader) -> None:
    """Call this after `check_domain_names`, which records flows to api.example.com."""
    for name, text in FILES.items():
        (reader.directory / f"{name}.yaml").write_text(text.replace("shop", "store"))
    config = yaml.safe_load(Path(lab.kubeconfig).read_text())
    config["users"][0]["user"]["as"] = "team"
    (reader.directory / "team").write_text(yaml.safe_dump(config))
    reader.run("kubectl create namespace store; kubectl apply -f old.yaml; kubectl expose pod db -n store")
    reader.run("kubectl create rolebinding team -n store --clusterrole view --user team")
    reader.run("kubectl wait --for=condition=Ready pod --all -n store")
    _check_usage(reader)
    _check_expectations(reader)


def _check_usage(reader: LabReader) -> None:
    """Flows mark their entries unless refused, also after a rollout. A team sees no other Namespace's Pod."""

    def marks(options: str = "") -> dict[str, bool]:
        changes = json.loads(reader.run(f"antctl what-if -f isolate.yaml -o json {options}  # exits with 2"))
        used = (each["inUse"] for each in changes["changes"] if "inUse" in each)
        return {each["example"]: each["certain"] for each in used}

    reader.run(f"antrea-lab probe office/client store/{OLD}:81  # exits with 1 and prints: refused")
    reader.run("antctl flows -n store --outcome refused  # prints: TCP/81: allowed, but refused")
    for ends in (
        f"store/{OLD} service/store/db:5432",
        f"store/{OLD} outside:80",
        "office/client store/db:9187",
    ):
        reader.run(f"antrea-lab probe {ends}  # prints: allowed")
    inside, outside = f"store/{OLD} → store/db TCP/5432", f"store/{OLD} → {OUTSIDE[4]} TCP/80"
    expected = {inside: True, outside: True, "office/client → store/db TCP/9187": True}
    wait_until(lambda: marks() == expected, timeout=120, interval=1)
    reader.run(f"kubectl delete pod {OLD} -n store --now; kubectl apply -f new.yaml")
    assert marks() == expected
    assert marks("-k team") == {inside: True, outside: False, "office/(hidden) → store/db TCP/9187": False}
    reader.run("antctl what-if -f no-domain.yaml  # exits with 2 and prints: ! in use: ")


def _check_expectations(reader: LabReader) -> None:
    reader.run("antctl verify -f expect.yaml  # exits with 2 and prints: 1 passed, 2 failed")
    reader.run("kubectl apply -f only-web.yaml; antctl verify -f expect.yaml")
    reader.run("antctl verify -f expect.yaml -k team  # exits with 1 and prints: your manifests with --from")
