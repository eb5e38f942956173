"""What a user does with antctl ui, in Chromium, against one lab."""

from __future__ import annotations

import csv
import json
import os
import re
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.flows.staged import StagedMarker
from client import resources
from tests.aggregator.store.shop import flow
from tests.antctl.ui.browser import DESK, PHONE, Served, chromium, served, why_not
from tests.antctl.ui.scene import Scene, shop
from tests.antctl.ui.traffic import application, ui_with
from tests.docs.pages import blocks
from tests.e2e.latencylab import ignoring_pings
from tests.support.findings import claimed_outside
from tests.support.lab import command
from tests.support.whatif import antrea_policy

if (reason := why_not()) and not os.environ.get("CI"):
    pytest.skip(reason, allow_module_level=True)

from playwright.sync_api import Locator, Page, expect

pytestmark = pytest.mark.lab
PATIENCE = 90_000  # ms
expect.set_options(timeout=PATIENCE)


@pytest.fixture(scope="module")
def scene() -> Iterator[Scene]:
    with shop() as made:
        yield made


@pytest.fixture(scope="module")
def ui(scene: Scene) -> Iterator[Served]:
    with served("antrea-lab", "--name", scene.lab.name) as made:
        yield made


@pytest.fixture(scope="module")
def page(ui: Served) -> Iterator[Page]:
    """No script may fail, and nothing be asked of another host."""
    with chromium() as browser:
        page, errors, asked = browser.new_page(viewport=DESK, base_url=ui.origin), [], []
        page.set_default_timeout(PATIENCE)
        page.on("pageerror", lambda error: errors.append(error))
        page.on("console", lambda line: line.type == "error" and errors.append(line.text))
        page.on("request", lambda request: asked.append(request.url))
        page.goto(ui.address)
        yield page
        assert errors == []
        assert {url.split(":")[1] for url in asked} == {"//127.0.0.1"}


def go(page: Page, title: str) -> None:
    page.locator("nav").get_by_text(title).click()
    expect(page.locator("h1")).to_have_text(title)


def link(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("link", name=name, exact=True).first


def button(page: Page, name: str) -> Locator:
    return page.get_by_role("button", name=name)


def field(page: Page, name: str) -> Locator:
    return page.locator(f"input[aria-label='{name}']")


def card(page: Page, title: str) -> Locator:
    return page.get_by_role("region", name=title)


def row(within: Page | Locator, text: str) -> Locator:
    return within.locator("tbody tr", has_text=text).first


def says(page: Page, text: str) -> None:
    expect(page.locator("#app")).to_contain_text(text)


def paste(page: Page, text: str) -> None:
    page.locator(".cm-content").press("Control+a")
    page.keyboard.insert_text(text)
    page.keyboard.press("Control+Enter")


def policy(name: str, /, **rule: object) -> str:
    spec = {"priority": 9, "appliedTo": [{"podSelector": {}}], "ingress": [{"action": "Drop", **rule}]}
    metadata = {"name": name, "namespace": "monitoring"}
    return json.dumps(
        {"apiVersion": "crd.antrea.io/v1beta1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec}
    )


def test_the_overview_has_health_versions_and_the_leader(page: Page) -> None:
    go(page, "Overview")
    says(page, "All is well")
    expect(row(card(page, "Controllers"), "antrea-controller")).to_contain_text("LeaderHealthyv2.7")
    expect(card(page, "Agents").locator("tbody tr")).to_contain_text(
        ["node-1Healthyv2.7", "node-2Healthyv2.7"]
    )


def test_find_why_client_cannot_reach_web_mend_it_and_see_it_open(page: Page, scene: Scene) -> None:
    go(page, "Reachability")
    link(page, "office to shop: blocked").click()
    link(page, "office/client to shop/web: blocked").click()
    says(page, "Denied on TCP port 80")
    says(page, "isolated by K8sNetworkPolicy:shop/web")
    link(page, "Allow it…").click()
    says(page, "It opens 1 connection.")
    assert not scene.reaches("office/client", "shop/web:80"), "a preview changes nothing"
    button(page, "Apply").click()
    says(page, "Created NetworkPolicy shop/web-from-client-80")
    page.go_back()
    says(page, "Allowed on TCP port 80")
    says(page, "In force on Node node-2")
    expect(link(page, "office/client to shop/web: partly open")).to_be_visible()
    assert scene.reaches("office/client", "shop/web:80")
    field(page, "Port").fill("80")
    expect(link(page, "office/client to shop/web: open")).to_be_visible()

    link(page, "shop/web-from-client-80").click()
    link(page, "Delete…").click()
    says(page, "It closes 1 connection.")
    button(page, "Delete").click()
    says(page, "Deleted NetworkPolicy")
    go(page, "Reachability")
    expect(link(page, "office to shop: blocked")).to_be_visible()


def test_a_name_in_the_graph_leads_to_its_pods(page: Page) -> None:
    go(page, "Reachability")
    link(page, "Graph").click()
    expect(page.locator("svg text")).to_have_text(["monitoring", "office", "payments", "shop"])
    page.locator("svg text", has_text="shop").click()
    expect(field(page, "To")).to_have_value("shop/")
    expect(page.locator("svg")).to_contain_text("shop/db")


def test_policies_are_in_order_in_words_and_counted(page: Page) -> None:
    go(page, "Policies")
    names = card(page, "Enforced").locator("td a")
    expect(names).to_have_text(
        ["scrape-metrics", "protect-payments", "shop/db-stays-inside", "shop/db", "shop/web"]
    )
    some = re.compile("^[1-9]")
    expect(
        row(card(page, "Staged"), "office/default-deny").locator("[data-title='Would drop']")
    ).to_have_text(some)
    expect(row(page, "protect-payments").locator("[data-title=Dropped]")).to_have_text(some)
    field(page, "Search").fill("tcp 5432")
    expect(names).to_have_text(["shop/db"])
    names.click()
    assert page.url.endswith("/policies?q=tcp+5432&policy=netpol/shop/db"), "the view, without the token"
    page.reload()
    expect(names).to_have_text(["shop/db"])
    expect(page.locator("aside")).to_contain_text(
        re.compile(r"Realized.*Allowfrom Pods with app=web in shop.*TCP 5432[1-9].*shop/dbNodes \(1\)node-1")
    )


def test_only_what_was_previewed_is_applied(page: Page, scene: Scene) -> None:
    go(page, "What if")
    says(page, "same-namespace-only")
    paste(page, policy("mine", form=[]))
    says(page, "unknown field spec.ingress[0].form")
    paste(page, policy("mine").replace('"priority"', '"tier": "nowhere", "priority"'))
    says(page, "monitoring/mine cannot be written")
    expect(button(page, "Apply")).to_be_disabled()
    with scene.having(policy("mine", ports=[{"port": 1}])):
        paste(page, policy("mine"))
        says(page, "Update NetworkPolicy monitoring/mineIt closes 3 connections")
        page.keyboard.type(" ")
        expect(button(page, "Apply")).to_be_disabled()
        button(page, "Preview").click()
        expect(button(page, "Apply")).to_be_enabled()
        scene.apply(policy("mine", ports=[{"port": 2}]))
        button(page, "Apply").click()
        says(page, "It has changed since the preview")


def test_a_staged_policy_is_enforced_and_keeps_its_other_annotations(page: Page, scene: Scene) -> None:
    path = resources.NETWORK_POLICIES.path("default-deny", "office")
    before = scene.get(path)["metadata"]["annotations"]
    go(page, "Policies")
    link(page, "office/default-deny").click()
    link(page, "Enforce…").click()
    says(page, "It closes 3 connections")
    button(page, "Apply").click()
    says(page, "Updated")
    assert scene.get(path)["metadata"]["annotations"] == {"owner": "helpdesk"}
    scene.api(lambda client: client.patch(path, {"metadata": {"annotations": before}}))


def test_the_latency_mesh_shows_an_unreachable_node(page: Page, scene: Scene) -> None:
    go(page, "Latency")
    expect(card(page, "Round-trip times")).to_contain_text("Latency is not monitored")
    with (
        ignoring_pings(scene.lab, "node-2"),
        scene.having(blocks("tasks/node-latency.md")[0].text.replace("60", "1")),
    ):
        expect(page.get_by_title("node-1 to node-2")).to_have_text("unreachable")
        expect(page.get_by_title("node-2 to node-1")).to_have_text(re.compile(r"\d ms"))
        field(page, "From").fill("node-2")
        expect(page.locator(".matrix tbody th")).to_have_text(["node-2"])


def test_an_egress_is_seen_to_lose_its_node_and_to_move(page: Page, scene: Scene) -> None:
    def confine(node: str) -> None:
        change = {"spec": {"nodeSelector": {"matchLabels": {"kubernetes.io/hostname": node}}}}
        scene.api(lambda client: client.patch(resources.EXTERNAL_IP_POOLS.path("outside"), change))

    go(page, "Overview")
    confine("none")
    expect(row(page, "Egress bank")).to_contain_text(re.compile("Not assigned.*Node", re.I))
    link(page, "Egress bank").click()
    expect(card(page, "Pools")).to_contain_text("1 of 8")
    expect(card(page, "History")).to_contain_text("from Node node-1")  # node-2 may have written the status
    confine("node-2")
    expect(card(page, "Addresses")).to_contain_text("172.31.0.100node-2")
    expect(card(page, "History").locator("tr")).to_contain_text(
        ["on Node node-2", "from Node node-1", "on Node node-1"]
    )


PARTNER_EGRESS = """
apiVersion: crd.antrea.io/v1beta1
kind: Egress
metadata: {name: partner}
spec:
  appliedTo: {podSelector: {matchLabels: {app: gateway}}}
  egressIPs: [172.31.0.201, 172.31.0.202]
  destinations: [{cidr: 198.51.100.0/24, except: [198.51.100.128/25]}]
  strictEnforcement: true
"""


def test_a_strict_egress_is_seen_to_drop_traffic_and_to_overrule(page: Page, scene: Scene) -> None:
    with scene.having(PARTNER_EGRESS):
        go(page, "Overview")
        expect(card(page, "Needs attention")).to_contain_text("Egress partnerDropping traffic")
        page.goto("/egress")
        expect(row(page, "172.31.0.201").first).to_contain_text("To 198.51.100.0/24 except 198.51.100.128/25")
        expect(card(page, "Addresses").get_by_text("Dropping traffic")).to_have_count(2)
        expect(row(page, "Overruled")).to_contain_text("Egress partner (more specific) for 198.51.100.0/24")


def test_an_egress_is_seen_to_share_its_address_with_another_host(page: Page, scene: Scene) -> None:
    with (
        claimed_outside(scene.lab, "172.31.0.105") as mac,
        scene.having(
            "{apiVersion: crd.antrea.io/v1beta1, kind: Egress, metadata: {name: taken},"
            " spec: {appliedTo: {}, egressIP: 172.31.0.105, externalIPPool: outside}}"
        ),
    ):
        page.goto("/egress")
        expect(row(page, "Address conflict")).to_contain_text(mac, timeout=3 * PATIENCE)


def test_a_trace_is_drawn_up_to_the_rule_that_ends_it(page: Page, scene: Scene) -> None:
    go(page, "Trace")
    button(page, "Start trace").click()
    says(page, "Name a source and a destination")
    for name, text in (("Source", "office/client"), ("Port", "8443")):
        field(page, name).fill(text)
    # A busy browser handles Enter before any timer that the typing has started.
    field(page, "Destination").evaluate(
        """async field => {
            field.value = "payments/gateway";
            field.dispatchEvent(new Event("input"));
            await Vue.nextTick();
            field.dispatchEvent(new KeyboardEvent("keydown", {key: "Enter", bubbles: true}));
        }"""
    )
    expect(page.locator(".path section")).to_contain_text(
        ["sent by office/client", "rejected by rule others"]
    )
    expect(card(page, "Recent traces")).to_contain_text("Rejected")
    card(page, "node-2").get_by_role("link").click()
    expect(page.locator("aside h2")).to_have_text("protect-payments")
    assert scene.get(resources.TRACEFLOWS.path())["items"] == []


def test_preview_marks_connections_in_use(page: Page) -> None:
    go(page, "Flows")
    expect(card(page, "Flows")).to_contain_text("TCP/5432")
    go(page, "What if")
    says(page, "same-namespace-only")
    paste(page, antrea_policy("closed", "tier: emergency, ingress: [{action: Drop}]"))
    says(page, "such as shop/web → shop/db TCP/5432")


def test_flows_are_past_and_live_and_filtered_by_a_click(page: Page, scene: Scene) -> None:
    go(page, "Flows")
    expect(row(page, "TCP/5432")).to_contain_text("shop/webshop/dbTCP/5432Allowed by shop/db")
    link(page, "Paused").click()  # or another row may move under the pointer
    expect(link(page, "protect-payments")).to_have_attribute("href", re.compile("paused"))
    link(page, "protect-payments").click()
    expect(row(page, "TCP/5432")).to_have_count(0)
    link(page, "Live").click()
    assert not scene.reaches("shop/web", "payments/gateway:8444")
    expect(row(page, "TCP/8444")).to_contain_text("Rejected by protect-payments rule others")
    link(row(page, "TCP/8444"), "Why?").click()
    says(page, "Denied on TCP port 8444")


def edge(page: Page, ends: str) -> Locator:
    return page.locator(f".map .edge[data-boxes='{ends}']")


def test_the_map_shows_real_traffic_with_its_verdicts(page: Page) -> None:
    go(page, "Map")
    expect(edge(page, "shop/web shop/db")).to_contain_text(re.compile(r"TCP/5432; \d+ allowed; [1-9]"))
    expect(edge(page, "office/client payments/gateway")).to_have_class("edge bad")
    expect(edge(page, "shop/web office/client")).to_have_class("edge warn")
    link(page, "Would drop").click()
    expect(page.locator(".map .edge")).to_have_count(1)
    link(page, "List flows").click()
    expect(card(page, "Flows")).to_contain_text(
        "would be dropped by staged K8sNetworkPolicy:office/default-deny"
    )
    expect(link(page, "Summed")).to_have_attribute("aria-current", "true")
    link(page, "Clear filters").click()
    expect(row(page, "TCP/8443")).to_be_visible()
    field(page, "Labels").fill("app=db")
    expect(row(page, "TCP/8443")).to_have_count(0)
    expect(row(page, "TCP/5432")).to_be_visible()
    field(page, "Port").fill("http")
    says(page, "'http' is not a port")


UNREADABLE = """async () => {
    await document.fonts.ready;
    const boxes = [...document.querySelectorAll(".map .box")];
    const area = (box) => box.querySelector("rect").getBoundingClientRect();
    const meet = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
    return boxes.filter((box) => {
        const own = area(box), text = box.querySelector("text").getBoundingClientRect();
        const covered = boxes.some((other) => other !== box && meet(own, area(other)));
        return covered || text.height < 12 || text.right > own.right || own.right > innerWidth;
    }).map((box) => box.dataset.boxes);
}"""


def test_the_map_stays_readable_at_200_workloads(page: Page, tmp_path: Path) -> None:
    def shows(boxes: int) -> None:
        expect(page.locator(".map .box")).to_have_count(boxes)
        assert page.evaluate(UNREADABLE) == []

    with ui_with(tmp_path, *application(20), *application(20, one_namespace=True)) as large:
        try:
            page.goto(large.address)
            page.goto(f"{large.origin}/map?exclude=all/*")
            says(page, "All traffic (200 workloads)")
            shows(21)
            link(page, "Hide DNS").click()
            shows(20)
            link(page, "team-7").hover()
            expect(page.locator(".map .edge:not([data-faded])")).to_have_count(2)
            link(page, "team-7").click()
            shows(12)
            expect(edge(page, "team-7/frontend team-0/postgres")).to_have_class("edge bad")
            link(page, "team-7/redis").click()
            shows(2)
            expect(row(page, "TCP/6379")).to_contain_text("2 allowed 1.15 MB")
            page.goto(f"{large.origin}/map?namespace=all")
            says(page, "All traffic (200 workloads)Part 1 of")
            shows(24)
            expect(page.locator(".map .edge.bad")).to_have_count(3)
            field(page, "Focus").fill("all/cart19")
            shows(4)
        finally:
            page.goto("/")


def test_refused_and_unanswered_connections_are_not_green(page: Page, tmp_path: Path) -> None:
    servers = {"cart": "answered", "db": "refused", "cache": "unanswered"}
    flows = [flow("shop/web", f"shop/{name}", outcome=outcome) for name, outcome in servers.items()]
    with ui_with(tmp_path, *flows) as small:
        try:
            page.goto(small.address)
            page.goto(f"{small.origin}/map")
            for name, tone in {"cart": "good", "db": "failed", "cache": "failed"}.items():
                expect(edge(page, f"shop/web shop/{name}")).to_have_class(f"edge {tone}")
            expect(row(page, "shop/db")).to_contain_text("1 refused")
            page.goto(f"{small.origin}/flows")
            expect(page.locator("td .badge.good")).to_have_count(1)
            page.get_by_label("Outcome").first.click()
            page.get_by_role("option", name="Refused or unanswered").click()
            expect(page.locator("td .badge.good")).to_have_count(0)
            expect(row(page, "shop/db")).to_contain_text("Allowed but Refused")
            expect(row(page, "shop/cache").locator(".badge.failed")).to_have_text("Unanswered")
        finally:
            page.goto("/")


def test_text_from_the_cluster_stays_text(page: Page, scene: Scene) -> None:
    text = "</script><i id=markup>{{ 6*7 }}${6*7}`&amp;\\"
    with scene.having(policy("odd", name=text)):
        go(page, "Policies")
        link(page, "monitoring/odd").click()
        says(page, text)
        page.reload()  # now it comes inside the document
        says(page, text)
        expect(page.locator("#markup")).to_have_count(0)
    says(page, "No such policy")


def test_the_keyboard_is_enough(page: Page) -> None:
    go(page, "Overview")
    page.keyboard.press("3")
    says(page, "Who reaches whom")
    page.keyboard.press("/")
    page.keyboard.type("shop/")
    expect(page.locator(".matrix tbody th")).to_have_text(["shop"])
    link(page, "Pods").press("Enter")
    says(page, "shop/web")
    for key in ("Tab", "Tab", "Tab", "ArrowDown", "ArrowRight", "Enter"):
        page.keyboard.press(key)
    says(page, "Denied if the staged policies were enforced")
    expect(page.locator("aside")).to_be_focused()
    page.keyboard.press("Escape")
    expect(link(page, "shop/web to office/client: open")).to_be_focused()


def test_every_page_fits_a_phone_and_can_be_dark(page: Page) -> None:
    page.set_viewport_size(PHONE)
    page.emulate_media(color_scheme="dark")
    expect(page.locator("html")).to_have_css("color-scheme", "dark")
    for title in page.locator("nav a").all_inner_texts():
        go(page, title)
        page.wait_for_selector("td a, td .status, .cm-line, .empty b")
        assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"], title
    button(page, "Light or dark").click()
    expect(page.locator("html")).to_have_css("color-scheme", "light")
    page.set_viewport_size(DESK)


SHOPKEEPER = """
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: keeper, namespace: shop}
rules:
- {apiGroups: ["", networking.k8s.io, flow.antrea.io], resources: ["*"], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: keeper, namespace: shop}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: keeper}
subjects: [{kind: User, name: keeper}]
"""


def test_who_may_read_one_namespace_sees_that(page: Page, scene: Scene, tmp_path: Path) -> None:
    scene.apply(SHOPKEEPER)
    config = yaml.safe_load(scene.lab.kubeconfig.read_text())
    config["users"][0]["user"]["as"] = "keeper"
    config["contexts"][0]["context"]["namespace"] = "shop"
    (tmp_path / "config").write_text(json.dumps(config))
    with served("antctl", "-k", str(tmp_path / "config")) as own:
        try:
            page.goto(own.address)
            says(page, "You see only shop")
            expect(card(page, "Agents")).to_contain_text("No access")
            go(page, "Policies")
            expect(page.locator("td a")).to_have_text(["shop/db", "shop/web"])
            go(page, "Flows")
            expect(card(page, "Flows of shop")).to_contain_text("TCP/5432")
            go(page, "Reachability")
            link(page, "shop to shop: partly open").click()
            link(page, "shop/db to shop/web: partly open").click()
            says(page, "Denied on TCP port 9090Computed from the policies that you see, because you may not")
            link(page, "Allow it…").click()
            says(page, 'User "keeper" cannot create')
        finally:
            page.goto("/")


VIEWER = """
apiVersion: v1
kind: ServiceAccount
metadata: {name: viewer, namespace: shop}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: viewer, namespace: shop}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: viewer, namespace: shop}]
"""


@pytest.fixture(scope="module")
def viewer(scene: Scene, tmp_path_factory: pytest.TempPathFactory) -> str:
    """The kubeconfig of a user who has only the standard role view in Namespace shop."""
    scene.apply(VIEWER)
    path = resources.SERVICE_ACCOUNTS.path("viewer", "shop", "token")
    request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {"audiences": []}}
    token = json.loads(scene.api(lambda client: client.create(path, request)))["status"]["token"]
    config = yaml.safe_load(scene.lab.kubeconfig.read_text())
    config["users"][0]["user"] = {"token": token}
    config["contexts"][0]["context"]["namespace"] = "shop"
    file = tmp_path_factory.mktemp("viewer") / "config"
    file.write_text(json.dumps(config))
    return str(file)


def test_a_team_uses_every_page_or_learns_what_it_needs(page: Page, scene: Scene, viewer: str) -> None:
    def trace(source: str, destination: str, port: str) -> None:
        for name, text in ("Source", source), ("Destination", destination), ("Port", port):
            field(page, name).fill(text)
        button(page, "Start trace").click()

    gateway = scene.get(resources.PODS.path("gateway", "payments"))["status"]["podIP"]
    with served("antctl", "-k", viewer) as own:
        try:
            page.goto(own.address)
            for title, cards in {
                "Overview": "Controllers Agents",
                "Egress": "Addresses Pools History",
                "Latency": "Round-trip",
            }.items():
                go(page, title)
                for name in cards.split():
                    expect(card(page, name)).to_contain_text("This needs cluster-wide rights")
            go(page, "Policies")
            expect(page.locator("td a")).to_have_text(["shop/db-stays-inside", "shop/db", "shop/web"])
            link(page, "shop/db").click()
            expect(page.locator("aside")).to_contain_text(re.compile(r"Realized.*TCP 5432[1-9]"))
            go(page, "Flows")
            expect(card(page, "Flows of shop")).to_contain_text("TCP/5432")
            link(row(page, "TCP/5432"), "Why?").click()
            says(page, "Allowed on TCP port 5432")
            says(page, "In force on Node node-1")  # only the controller knows this
            page.goto(f"{own.origin}/reachability?source=shop/web&destination={gateway}&on=8444")
            says(page, "protect-payments in tier securityops")
            expect(page.locator("aside")).not_to_contain_text(re.compile("gateway|Edit"))
            go(page, "What if")
            says(page, "same-namespace-only")
            paste(page, policy("mine").replace("monitoring", "shop").replace("ingress", "egress"))
            expect(card(page, "What would change")).to_contain_text("It closes")
            says(page, "closesshop/web → shop/db")
            says(page, "may closeshop/web → outside the Namespace")
            expect(button(page, "Apply")).to_be_disabled()

            go(page, "Trace")
            trace("office/client", "shop/web", "80")
            says(page, 'cannot create resource "localtraceflows"')
            trace("web", gateway, "8444")
            says(page, "rejected by AntreaClusterNetworkPolicy:protect-payments in tier securityops")
            card(page, "node-2").get_by_role("link").click()
            expect(page.locator("aside")).to_contain_text("This needs cluster-wide rights")
            go(page, "Trace")
            page.get_by_role("combobox", name="Packet").click()
            page.get_by_role("option", name="Next real one").click()
            trace("", "db", "5432")
            says(page, "Waiting for a packet")
            while page.get_by_text("Waiting for a packet").count():  # until the trace ends or times out
                scene.reaches("shop/web", "shop/db:5432")
            says(page, "delivered to shop/db")
            says(page, "Captured: TCP")
        finally:
            page.goto("/")


def test_a_team_traces_and_counts_on_the_command_line(scene: Scene, viewer: str) -> None:
    def antctl(line: str, code: int = 0, config: str = viewer) -> str:
        words = [command("antctl"), *line.split(), "-k", config]
        done = subprocess.run(words, capture_output=True, text=True, timeout=120)
        assert done.returncode == code, done.stderr
        return done.stdout + done.stderr

    assert "pod: shop/db" in antctl("traceflow -S web -D db -f tcp,tcp_dst=5432 -t 1m")
    assert "forbidden" in antctl("traceflow -S office/client -D shop/web", 1)
    rows = json.loads(antctl("get networkpolicystats -o json"))
    assert {each["name"] for each in rows} == {"db", "web", "db-stays-inside"}
    assert "forbidden" in antctl("get networkpolicystats -n office", 1)
    everything = antctl("get networkpolicystats", config=str(scene.lab.kubeconfig))
    assert re.search(r"AntreaClusterNetworkPolicy .* protect-payments +others +[1-9]", everything)


def test_a_team_sees_what_its_own_staged_policy_would_drop(scene: Scene, viewer: str) -> None:
    def marks(config: object) -> set[tuple[str, str]]:
        words = [command("antctl"), "flows", "--would-drop", "--sum", "-o", "csv", "-k", str(config)]
        rows = csv.DictReader(subprocess.check_output(words, text=True, timeout=120).splitlines())
        return {(each["stagedVerdict"], each["stagedPolicy"]) for each in rows}

    draft = json.loads(policy("draft", ports=[{"port": 5432}]))
    draft["metadata"] |= {"namespace": "shop", "annotations": {"policy.antrea.io/enforcement": "audit"}}
    draft["spec"]["egress"] = [{"action": "Drop", "to": [{"fqdn": "example.org"}], "ports": [{"port": 44}]}]
    own = ("WouldDrop", "AntreaNetworkPolicy:shop/draft")
    with scene.having(json.dumps(draft)):
        deadline = time.monotonic() + 90
        while not (found := marks(viewer)):
            assert time.monotonic() < deadline
        assert found == {own}
        assert marks(scene.lab.kubeconfig) == {own, ("WouldDrop", "K8sNetworkPolicy:office/default-deny")}

        marker = StagedMarker(
            Session(Mode("controller", False), viewer, timeout=90, timeout_text="90s"), "shop"
        )
        replaced, deleted = flow("shop/web-x2x9k", port=5432), flow("shop/gone", port=5432)
        marked = marker.mark([replaced, deleted, flow(to="192.0.2.9", port=44)], seconds=300)
        assert [each.staged_verdict for each in marked.flows] == ["WouldDrop", "Unchecked", "MayDrop"]
        assert "there is no Pod shop/gone" in marked.problem


def test_a_policy_that_a_node_has_not_realized_is_named(page: Page, scene: Scene) -> None:
    late = (
        "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: late, namespace: payments},"
    )
    go(page, "Overview")
    scene.lab.kill("node-2/antrea-agent", "SIGSTOP")
    with scene.having(late + " spec: {podSelector: {}}}"):
        try:
            says(page, "payments/lateNot realizedOn 0 of 1 Nodes. Waiting for node-2.")
        finally:
            scene.lab.kill("node-2/antrea-agent", "SIGCONT")
        says(page, "All is well")


def test_the_overview_shows_a_failure_of_the_flow_aggregator(page: Page, scene: Scene) -> None:
    role = "/apis/rbac.authorization.k8s.io/v1/clusterroles/flow-aggregator-role"
    rules = scene.get(role)["rules"]
    go(page, "Overview")
    says(page, "All is well")
    with scene.without("flow-aggregator"):
        says(page, "flow-aggregatorWarningIts API does not respond")
        without_pods = [each for each in rules if "pods" not in each["resources"]]
        scene.api(lambda client: client.patch(role, {"rules": without_pods}))
    try:
        expect(page.locator("#app")).to_contain_text(
            "flow-aggregatorUnhealthyThe watch of /api/v1/pods fails", timeout=2 * PATIENCE
        )
        expect(page.locator("#app")).not_to_contain_text("All is well")
    finally:
        scene.api(lambda client: client.patch(role, {"rules": rules}))
    says(page, "All is well")


def test_the_overview_says_that_external_nodes_are_not_checked(page: Page, scene: Scene) -> None:
    go(page, "Overview")
    with scene.having(
        "{apiVersion: crd.antrea.io/v1alpha1, kind: ExternalNode, metadata: {name: vm, namespace: shop},"
        " spec: {interfaces: [{ips: [192.0.2.7]}]}}"
    ):
        says(page, "No problems so far. External nodes: not checked")
    says(page, "All is well")


def test_what_is_away_is_named_and_the_page_catches_up(page: Page, scene: Scene) -> None:
    """The last one: aggregator and controller stay away."""
    scene.api(lambda client: client.delete(resources.API_SERVICES.path("v1alpha1.flow.antrea.io")))
    go(page, "Flows")
    says(page, "No flow aggregator is installed")
    scene.lab.stop_process("antrea-controller")
    go(page, "Reachability")
    link(page, "office to shop: blocked").click()
    link(page, "office/client to shop/db: blocked").click()
    says(page, "because the controller gave no answer")
    with scene.without("api"):
        says(page, "The Kubernetes API cannot be read")
        expect(link(page, "office/client to shop/db: blocked")).to_be_visible()
    says(page, "antrea-controller does not answer")
    scene.api(lambda client: client.delete(resources.NETWORK_POLICIES.path("db", "shop")))
    expect(link(page, "office/client to shop/db: open")).to_be_visible()
