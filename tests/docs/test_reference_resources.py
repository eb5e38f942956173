"""The reference of custom resources agrees with the installed manifests and with admission."""

from __future__ import annotations

import json
import re
from itertools import combinations
from pathlib import Path
from typing import Any

import msgspec
import pytest
import yaml

from apis.antrea.policies import AntreaPolicy
from apis.gojson import unmarshal
from computation.admission.objects import NetworkPolicySpec
from computation.admission.policies import policy_refusal
from computation.native.reading import Reader
from manual.reference.markdown import anchor, text
from manual.reference.resources import pages
from tests.docs.pages import ROOT

PAGES = {Path(name).name: content for name, content in pages().items()}
MANIFESTS = sorted(
    path for path in ROOT.glob("openapi/**/*.yaml") if path.stem not in ("kustomization", "clusterroles")
)
ACNP = "clusternetworkpolicy.md"


def section(page: str, fragment: str) -> str:
    top, *parts = PAGES[page].split("\n## ")
    (found,) = [part for part in parts if anchor(part.partition("\n")[0]) == fragment] if fragment else [top]
    return found


def rows(page: str, fragment: str) -> dict[str, str]:
    """Return a section's rows by field, including those that it refers to."""
    body = section(page, fragment)
    found = dict(re.findall(r"^\| `(\w+)` (.*)", body, re.MULTILINE))
    if shared := re.search(r"Fields as in .*\(#(\w+)\): (.*)", body):
        found |= {name: rows(page, shared[1])[name] for name in re.findall(r"\w+", shared[2])}
    return found


def assert_documented(schema: dict[str, Any], page: str, fragment: str) -> None:
    found = rows(page, fragment)
    assert set(found) == set(schema["properties"]) - (set() if fragment else {"metadata"})
    for name, row in found.items():
        field = schema["properties"][name]
        each = field.get("items", field)
        assert field["description"]
        assert text(field["description"]) in row
        assert ("**required**" in row) == (name in schema.get("required", ()))
        assert all(f"`{value}`" in row for value in each.get("enum", ()))
        assert all(f" {each[key]:.0f}" in row for key in ("minimum", "maximum") if key in each)
        assert "default" not in field or f"default: `{field['default']}`".lower() in row.lower()
        if "properties" in each:
            ((other, target),) = re.findall(r"\]\(([\w.]*)#(\w+)\)", row)
            assert_documented(each, other or page, target)


@pytest.mark.parametrize("path", MANIFESTS, ids=lambda path: path.stem)
def test_links_lead_to_every_field_of_every_version(path: Path) -> None:
    manifest = yaml.load(path.read_text(), yaml.CSafeLoader)
    # kubectl apply copies the manifest, with its descriptions, into an annotation of limited size.
    assert len(json.dumps(manifest)) < 256 * 1024
    crd = manifest["spec"]
    page = f"{crd['names']['singular']}.md"
    top = section(page, "")
    assert f"]({page})" in PAGES["README.md"]
    assert f"Scope: {crd['scope']}" in top
    assert all(f"`{name}`" in top for name in crd["names"].get("shortNames", ()))
    for version in crd["versions"]:
        name = version["name"]
        assert (f"apiVersion: `{crd['group']}/{name}`" if version["storage"] else f"`{name}`") in top
        assert_documented(version["schema"]["openAPIV3Schema"], page, name if f"(#{name})" in top else "")


def test_there_is_one_page_for_each_manifest() -> None:
    assert len(PAGES.keys() - {"README.md"}) == len(MANIFESTS)


def test_types_and_constraints() -> None:
    assert rows(ACNP, "spec")["priority"].startswith("(number, **required**)")
    assert "Range: 1 to 10000." in rows(ACNP, "spec")["priority"]
    assert rows(ACNP, "specingressports")["port"].startswith("(integer or string)")
    assert rows("egress.md", "spec")["egressIPs"].startswith("(IP address list)")
    assert "Set exactly one of: `http`; `tls`." in section(ACNP, "specingressl7protocols")
    assert "At most one of 'pod' or 'ip'" in section("packetcapture.md", "specsource")
    assert f"({ACNP}#spec)" in rows("resourceexport.md", "spec")["clusterNetworkPolicy"]


@pytest.mark.parametrize("page", [ACNP, "networkpolicy.md"])
@pytest.mark.parametrize("fragment", ["specappliedto", "specingressfrom", "specegressto"])
def test_the_fields_that_exclude_each_other_are_those_that_admission_rejects(
    page: str, fragment: str
) -> None:
    reference = {"name": "web", "namespace": "shop"}
    values = {
        "group": "web",
        "service": reference,
        "serviceAccount": reference,
        "ipBlock": {"cidr": "192.0.2.0/24"},
        "namespaces": {"match": "Self"},
        "fqdn": "example.com",
        "scope": "ClusterSet",
    }
    fields = rows(page, fragment)
    (exclusive,) = re.findall(r"the entry's only field: (.*?)\.", section(page, fragment))
    for pair in combinations(fields, 2):
        entry = {name: values.get(name, {}) for name in pair}
        spec = {"priority": 1, "appliedTo": [{"podSelector": {}}]} | {
            "specappliedto": {"appliedTo": [entry]},
            "specingressfrom": {"ingress": [{"action": "Allow", "from": [entry]}]},
            "specegressto": {"egress": [{"action": "Allow", "to": [entry]}]},
        }[fragment]
        metadata = {"name": "test", "namespace": "" if page == ACNP else "shop"}
        policy = msgspec.convert({"metadata": metadata, "spec": spec}, AntreaPolicy)
        error = (
            policy_refusal(unmarshal(json.dumps(spec).encode(), NetworkPolicySpec), layer7=True)
            or Reader(lambda warning: None).read_closed(policy).fault
        )
        documented = any(
            f"`{one}`" in exclusive or f"Cannot be combined with `{other}`" in fields[one]
            for one, other in (pair, pair[::-1])
        )
        assert (error is not None) == documented, (pair, error)
