"""`antctl verify` on manifests: what expectations mean, how results are reported, and what is rejected."""

from __future__ import annotations

import json
import random
from collections.abc import Callable
from itertools import product
from pathlib import Path
from xml.etree import ElementTree

import pytest

from antctl import main
from antctl.repository.kinds import BY_NAME
from antctl.repository.state import NAME_LABEL, State
from antctl.verify import checking, expectations
from tests.computation.oracle import Oracle
from tests.computation.reachability.states import ADDRESSES, enforced, states
from tests.e2e.nativeverdicts import NativeOracle
from tests.support.whatif import antrea_policy, deployment, manifest, pod, policy

Verify = Callable[..., tuple[int, str, str]]

HOLDS, UNKNOWN, FAILS = 0, 1, 2
SHOP = (
    manifest("v1", "Namespace", "shop", "", "labels: {team: a}")
    + deployment("web", "", 8080, replicas=2)
    + deployment("db", "", 5432).replace("5432", "5432, name: sql")
    + manifest("v1", "Service", "web", "selector: {app: web}, ports: [{port: 80, targetPort: 8080}]")
    + manifest("v1", "Service", "db", "selector: {app: db}, ports: [{port: 15432, targetPort: sql}]")
    + pod("client", "app: client").replace("shop", "office")
)
OFFICE = manifest("v1", "Namespace", "office", "", "")
EXAMPLE = """expect:
- {from: shop/web, to: "shop/db:5432", verdict: allow}
- {from: 0.0.0.0/0, to: shop/db, verdict: deny}   # no port: all of them
"""


def admit(peer: str, port: object = 5432, app: str = "db") -> str:
    rule = f"{{from: [{{{peer}}}], ports: [{{port: {port}}}]}}"
    return policy(app, f"podSelector: {{matchLabels: {{app: {app}}}}},\n  ingress: [{rule}]")


def send_only(rule: str) -> str:
    return antrea_policy("out", f"egress: [{{action: Allow, {rule}}},\n  {{action: Drop, name: rest}}]")


def expect(source: str, destination: str, verdict: str) -> str:
    return f"expect:\n- from: {source}\n  to: {destination}\n  verdict: {verdict}\n"


WEB = "podSelector: {matchLabels: {app: web}}"
ONLY_WEB = admit(WEB)
BACKUP = admit("podSelector: {matchLabels: {app: backup}}")
BLOCK = admit("ipBlock: {cidr: 10.0.0.0/8}")
DOMAIN = send_only("to: [{fqdn: '*.example.com'}, {fqdn: 'a*z.example.org'}]")
PUBLIC = send_only("to: [{ipBlock: {cidr: 0.0.0.0/0, except: [10.0.0.0/8]}}]")
TO_SERVICE = send_only("toServices: [{namespace: shop, name: db}]")
HTTP = antrea_policy("http", "ingress: [{action: Allow, l7Protocols: [{http: {path: /a}}]}]")
LOW_PORTS = "ports: [{protocol: TCP, sourcePort: 1, sourceEndPort: 1023}]"
TO_NODES = send_only("to: [{nodeSelector: {}}]")
NODES = (
    "".join(
        manifest("v1", "Node", name, "", f"labels: {{zone: {name}}}")
        + f"status: {{addresses: [{{type: InternalIP, address: 172.16.0.{number}}}]}}\n"
        for number, name in enumerate("ab", 1)
    )
    + pod("placed", "app: db").replace("spec: {", "spec: {nodeName: a, ")
    + pod("host", "app: web").replace("spec: {", "spec: {nodeName: b, hostNetwork: true, ")
)


@pytest.fixture
def verify(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Verify:
    """Run verify on a folder that also holds the expectations."""
    monkeypatch.chdir(tmp_path)

    def run(text: str, policies: str = ONLY_WEB, *words: str) -> tuple[int, str, str]:
        for name, content in (("shop", SHOP), ("policies", policies), ("expect", text)):
            Path(f"{name}.yaml").write_text(content)
        return main.run(
            ["antctl", "verify", "-f", "expect.yaml", "--from", ".", *words]
        ), *capsys.readouterr()

    return run


def test_policy_that_admits_only_web_meets_the_example(verify: Verify) -> None:
    assert verify(EXAMPLE)[:2] == (HOLDS, "2 passed\n")


@pytest.mark.parametrize(
    ("policies", "source", "destination", "verdict", "status", "text"),
    [
        # Ports
        (ONLY_WEB, "web", "db", "allow", FAILS, "shop/web-0 → shop/db, TCP 80, is denied\n"),
        (ONLY_WEB, "web", "db", "deny", FAILS, "TCP 5432, is allowed\n"),
        (ONLY_WEB, "web", "[db:sql, svc/db:15432, '{app=db}:sql']", "allow", HOLDS, ""),
        (ONLY_WEB, "web", "db:5432-5433", "allow", FAILS, "TCP 5433"),
        (ONLY_WEB, "web", "[db:1-5431, db:5432/udp, db/icmp]", "deny", HOLDS, ""),
        (ONLY_WEB, "web", "{all: db, except: db:5432}", "deny", HOLDS, ""),
        (send_only("protocols: [{icmp: {icmpType: 8}}]"), "web", "db", "deny", FAILS, "ICMP type 8"),
        (send_only(LOW_PORTS), "web", "db", "deny", FAILS, "TCP 5432 from 1"),
        (antrea_policy("p", f"egress: [{{action: Drop, {LOW_PORTS}}}]"), "web", "db", "allow", HOLDS, ""),
        (HTTP, "web", "db:80", "allow", HOLDS, "a layer 7 rule allows only some requests"),
        (HTTP, "web", "db:80", "deny", FAILS, "layer 7 rule"),
        # Selectors, exceptions, and Pods that no manifest shows
        (ONLY_WEB, "{except: web}", "db", "deny", HOLDS, ""),
        (ONLY_WEB, "{except: web-0}", "db", "deny", FAILS, "shop/web-1 →"),
        (ONLY_WEB + OFFICE, "'{team=a}/{serviceAccount=default}'", "db:5432", "allow", HOLDS, ""),
        (
            ONLY_WEB,
            "'{team=a}/{serviceAccount=default}'",
            "db:5432",
            "allow",
            UNKNOWN,
            "Namespace office are",
        ),
        (ONLY_WEB, "'{}/{app in (web,client)}'", "db:5432", "allow", FAILS, "office/client →"),
        (ONLY_WEB, "web", "web", "deny", FAILS, "shop/web-1 → shop/web-0"),
        (ONLY_WEB, "assumed/other/{app=web}", "db", "deny", HOLDS, ""),
        (admit("namespaceSelector: {}, " + WEB), "assumed/other/{app=web}", "db", "deny", FAILS, ""),
        (BACKUP, "everything", "db", "deny", FAILS, "a Pod with app=backup in Namespace shop →"),
        (BACKUP, "{except: 'assumed/shop/{app=backup}'}", "db", "deny", HOLDS, ""),
        (BACKUP, "assumed/shop/{app=backup}", "db:5432", "allow", HOLDS, ""),
        (admit(WEB, "http", "new"), "web", "assumed/{app=new}:80", "allow", UNKNOWN, "name the port"),
        (admit(WEB, "http", "new"), "web", "assumed/{app=new}:http", "allow", HOLDS, ""),
        # Addresses and domain names
        ("", "0.0.0.0/0", "db", "deny", FAILS, "192.0.2.1 → shop/db, TCP 5432, is allowed\n"),
        ("", "web", "'[2001:db8::/32]:443'", "deny", FAILS, "2001:db8::1, TCP 443 over IPv6"),
        (BLOCK, "{all: 0.0.0.0/0, except: 10.0.0.0/8}", "db", "deny", HOLDS, ""),
        (BLOCK, "[10.1.0.0/16, 10.2.3.4, 10.2.3.5/32]", "db:5432", "allow", HOLDS, ""),
        (BLOCK, "10.0.0.0/7", "db:5432", "allow", FAILS, "11.0.0.1 →"),
        (BLOCK, "everything", "db", "deny", FAILS, "10.0.0.1 →"),
        (DOMAIN, "web", "[API.example.com, '*.eu.example.com', abz.example.org]", "allow", HOLDS, ""),
        (DOMAIN, "web", "bz.example.org:443", "allow", FAILS, "→ bz.example.org, TCP 443, is denied"),
        (DOMAIN, "web", "0.0.0.0/0", "deny", FAILS, ".example."),
        (DOMAIN, "web", "10.0.0.0/8", "deny", UNKNOWN, "list the name"),
        (DOMAIN, "web", "{except: ['*.example.com', 'a*z.example.org']}", "deny", HOLDS, ""),
        (PUBLIC, "web", "example.com", "allow", UNKNOWN, "list the CIDRs"),
        (PUBLIC, "web", "{all: example.com, except: 10.0.0.0/8}", "allow", HOLDS, ""),
        (PUBLIC, "web", "{all: example.com, except: 10.0.0.0/8}", "deny", FAILS, ""),
        # Services
        (TO_SERVICE, "web", "db.shop.svc:15432", "allow", HOLDS, ""),
        (TO_SERVICE, "web", "db:5432", "allow", FAILS, "the rule rest"),
        (TO_SERVICE, "web", "db", "deny", FAILS, "if the Service is shop/db"),
        (TO_SERVICE, "web", "{except: svc/db}", "deny", HOLDS, ""),
        # Nodes
        (NODES + ONLY_WEB, "0.0.0.0/0", "placed", "deny", HOLDS, "a Node always reaches its own Pods"),
        (NODES + ONLY_WEB, "node/{}", "placed", "deny", FAILS, "ingress: a Node always reaches"),
        (NODES + ONLY_WEB, "[node/a, 172.16.0.1]", "placed", "allow", HOLDS, ""),
        (NODES + ONLY_WEB, "[host, 'node/{zone=b}']", "placed", "deny", HOLDS, ""),
        (NODES + TO_NODES, "web", "172.16.0.2/31", "deny", FAILS, "node/b@172.16.0.2"),
        (TO_NODES, "web", "172.16.0.0/24", "deny", UNKNOWN, "nodeCIDRs"),
    ],
    ids=lambda value: "policy" if "\n" in str(value) else None,
)
def test_meaning_of_an_expectation(
    verify: Verify, policies: str, source: str, destination: str, verdict: str, status: int, text: str
) -> None:
    code, out, err = verify(expect(source, destination, verdict), policies, "-n", "shop")
    assert (code, bool(out)) == (status, True), out + err
    assert text in out + err


@pytest.mark.parametrize(
    ("cidr", "allow", "deny"),
    [
        ("", UNKNOWN, UNKNOWN),
        ("10.0.0.0/7", UNKNOWN, UNKNOWN),
        ("10.244.0.0/16", HOLDS, FAILS),
        ("100.64.0.0/16", FAILS, HOLDS),
    ],
)
def test_pod_cidrs_decide_whether_a_block_matches_pods(
    verify: Verify, cidr: str, allow: int, deny: int
) -> None:
    for verdict, status in (("allow", allow), ("deny", deny)):
        text = expect("shop/web", "shop/db:5432", verdict) + (cidr and f"podCIDRs: [{cidr}]")
        code, out, _ = verify(text, BLOCK)
        assert code == status
        assert ("podCIDRs" in out) == (" if " in out) == (status == UNKNOWN)


def test_each_format_locates_the_expectation_and_the_rule(verify: Verify) -> None:
    text = EXAMPLE + '- {name: "<a\\e>", from: 10.0.0.1, to: "shop/db:5432", verdict: allow}\n'
    code, out, _ = verify(text, BLOCK)
    assert code == FAILS
    assert "is denied if the source's address is not in 10.0.0.0/8" in out
    assert "and no rule allows it (policies.yaml:2)" in out
    assert out.endswith(
        "expect.yaml:3: failed: deny 0.0.0.0/0 → shop/db\n"
        "    10.0.0.1 → shop/db, TCP 5432, is allowed\n"
        "    ingress: the rule ingress[0] of K8sNetworkPolicy:shop/db allows it (policies.yaml:6)\n"
        "1 passed, 1 failed, 1 unknown\n"
    )

    results = json.loads(verify(text, BLOCK, "-o", "json")[1])["results"]
    assert {each["line"]: each["status"] for each in results} == {2: "Unknown", 3: "Failed", 4: "Passed"}
    assert results[1]["connection"]["reasons"][0]["rules"] == [
        {"policy": "K8sNetworkPolicy:shop/db", "rule": "ingress[0]", "file": "policies.yaml", "line": 6}
    ]

    (suite,) = ElementTree.fromstring(verify(text, BLOCK, "-o", "junit")[1])
    assert suite.attrib == {"name": "expect.yaml", "tests": "3", "failures": "1", "errors": "1"}
    assert [[each.tag for each in case] for case in suite] == [["error"], ["failure"], []]
    assert "policies.yaml:6" in str(suite[1][0].text)


def test_every_file_is_checked(verify: Verify) -> None:
    Path("more.yaml").write_text(EXAMPLE)
    code, out, _ = verify(expect("shop/web", "shop/db", "deny"), ONLY_WEB, "-f", "more.yaml")
    assert (code, out.splitlines()[-1]) == (FAILS, "2 passed, 1 failed")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", ":1: there is no list of expectations"),
        ("\nexpect: []", ":2: there is no list of expectations"),
        ("expect:\n-\n", ":2: this is not a mapping"),
        ("expects: []", ":1: unknown key 'expects'"),
        (ONLY_WEB, ":2: this is a manifest"),
        (EXAMPLE + EXAMPLE, "twice, on lines 1 and 4"),
        ('{"expect": [],\n"expect": []}', "twice, on lines 1 and 2"),
        (EXAMPLE + "---\n" + EXAMPLE, ":5: a second document"),
        (EXAMPLE + "- {from: web, to: db}", ":4: the key 'verdict' is missing"),
        (EXAMPLE + "- {from: shop/{a=b}, to: db}", "in quotes"),
        (EXAMPLE + "podCIDRs: [pods]", ":4: pods is not an address or CIDR"),
        (expect("web", "db", "deny\n  port: 80"), ":5: unknown key 'port'"),
        (expect("web", "db", "drop"), ":4: 'drop' is not a verdict"),
        (expect("[]", "db", "deny"), ":2: a value of 'from' is empty"),
        (expect("web", "80", "deny"), ":3: a value of 'to' is not text"),
        (expect("{app: web}", "db", "deny"), ":2: unknown key 'app'"),
        (expect("web:80", "db", "deny"), ":2: web:80: move the port"),
        (expect("web", "db:9-1", "deny"), ":3: db:9-1: 9-1 is not a port range"),
        (expect("web", "db:8/icmp", "deny"), ":3: db:8/icmp: ICMP has no ports"),
        (expect("web", "shop/{}:none", "deny"), ":3: shop/{} has no TCP port named none"),
        (expect("web", "db.shop", "deny"), ":3: db.shop is the short name of a Service"),
        (expect("web", "'*'", "deny"), ":3: there is no"),
        (expect("shop/*", "db", "deny"), ":2: 'shop/*' is not understood"),
        (expect("shop/{a b}", "db", "deny"), ":2: {a b}: unable to parse"),
        (expect("node/shop/{}", "db", "deny"), ":2: node/shop/{}: Nodes have no Namespace"),
        (expect("10.0.0.1/8", "db", "deny"), ":2: 10.0.0.1/8 has host bits set"),
        (expect("example.com", "db", "deny"), "a source cannot be a domain name"),
        (
            expect("\n  - web\n  - wbe", "db", "deny"),
            ":4: there is no Pod, workload, Service or Node shop/wbe",
        ),
        (expect("{except: wbe}", "db", "deny"), ":2: there is no"),
        (expect("shop/{app=backup}", "db", "deny"), "or write assumed/shop/{app=backup}"),
        (expect("[web, 'assumed/{a,!a}']", "db", "deny"), ":2: assumed/{a,!a} cannot match anything"),
        (expect("db", "db", "deny"), ":2: the expectation matches no connection"),
        (expect("{all: web, except: web}", "db", "deny"), ":2: the expectation matches no connection"),
        (expect("192.0.2.1", "192.0.2.2", "allow"), ":2: the expectation matches no connection"),
    ],
)
def test_bad_input_is_an_error_with_its_place(verify: Verify, text: str, message: str) -> None:
    code, out, err = verify(text, BACKUP, "-n", "shop")
    assert (code, out) == (UNKNOWN, "")
    assert "expect.yaml" in err
    assert message in err


def random_side(rng: random.Random, port: str = "") -> tuple[object, set[str]]:
    """Return a side of an expectation, and the Pods that it means."""
    pods = ["/".join(each) for each in ADDRESSES]
    some, namespace = rng.sample(pods, rng.randint(1, 2)), rng.choice(list(ADDRESSES))[0]
    if rng.random() < 0.7:
        return [each + port for each in some], set(some)
    rest = {each for each in pods if each.startswith(f"{namespace}/")} - set(some)
    return {"all": f"{namespace}/{{known}}{port}", "except": some}, rest


@pytest.mark.parametrize("seed", range(6))
def test_results_and_examples_agree_with_the_oracle(seed: int, tmp_path: Path) -> None:
    rng, native = random.Random(seed), seed % 3 > 0
    for objects, probes in states(seed, native):
        state = State({})
        for each in objects:
            kind, meta = BY_NAME[each["apiVersion"].rpartition("/")[0], each["kind"]], each["metadata"]
            if kind.name == "Namespace":  # as the API server does
                meta["labels"][NAME_LABEL] = meta["name"]
            elif kind.name == "Pod":  # the oracle has no stand-ins, so selectors must leave them out
                meta["labels"]["known"] = ""
            state.put(kind, kind.codec.object(json.dumps(each).encode()), "test")
        oracle = (NativeOracle if native else Oracle)(enforced(objects))
        written, breaking = [], []
        for (protocol, port), verdict in product(rng.choices(probes, k=12), ("allow", "deny")):
            ports = range(port, min(port + rng.randint(1, 3), 65536))
            source, sources = random_side(rng)
            destination, destinations = random_side(rng, f":{port}-{ports[-1]}/{protocol}")
            if pairs := [(a, b) for a, b in product(sources, destinations) if a != b]:
                written.append({"from": source, "to": destination, "verdict": verdict})
                breaking.append(
                    {
                        (a, b, f"{protocol} {number}", f"IPv{family}")
                        for (a, b), number, family in product(pairs, ports, (4, 6))
                        if oracle.allowed(a, b, protocol, number, family) != (verdict == "allow")
                    }
                )
        (tmp_path / "expect.json").write_text(json.dumps({"expect": written}))
        results = checking.check(state, expectations.read(str(tmp_path / "expect.json"), ""), "")
        for result, expected in zip(results, breaking, strict=True):
            assert result.status == ("Failed" if expected else "Passed"), result
            if found := result.connection:
                assert (found.source, found.destination, found.traffic, found.ip_family) in expected
