"""antctl against a controller behind a real kube-apiserver prints what upstream's printed: remote, through
the aggregation, and in the controller's Pod, to the controller itself.

Every recorded case of the read, gate and other commands is run. The cluster holds the recorded inputs; what
is different is named below.
"""

from __future__ import annotations

import asyncio
import re
from collections import Counter
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from antctl import main
from antctl.commands.version import CONTROLLER_INFO
from client.errors import ApiError
from client.resources import CONFIG_MAPS, CONTROLLER_INFOS, NODES
from runtime.version import FULL
from tests.controller.control_plane import ControlPlane, running
from tests.kubernetes import antctl_cases as recorded
from tests.kubernetes import inputs
from tests.kubernetes.antctl_cases import Case
from tests.kubernetes.cluster import Cluster
from tests.support.waiting import API_ERRORS, eventually

pytestmark = pytest.mark.kubernetes

# The gates of the recorded controller.
GATES = {"AntreaIPAM": True, "SupportBundleCollection": True, "L7NetworkPolicy": True, "ExternalNode": True}
CONFIG_MAP = {
    "antrea-agent.conf": "featureGates:\n  Multicast: false\n  NodeLatencyMonitor: true\n",
    "antrea-controller.conf": "featureGates:\n" + "".join(f"  {name}: true\n" for name in GATES),
}

GROUPS = {
    **dict.fromkeys(("addressgroup", "addressgroups"), "addressgroups"),
    **dict.fromkeys(("appliedtogroup", "appliedtogroups"), "appliedtogroups"),
}
LISTS = ("networkpolicy", "netpol", "networkpolicies", *GROUPS)
# Another policy decides between these Pods, and says this: here each direction has to let traffic pass.
DECIDED = {
    "api-to-front": "Isolate",
    "api-to-front-yaml": "Isolate",
    "lab-to-db": "Drop",
    "lab-to-db-json": "Drop",
    "long": "Drop",
    "front-to-db-json": "Drop",
    "api-to-db": "Allow",
    "db-to-cache": "Isolate",
    "client-to-cache-json": "Drop",
}
# Different on purpose: status, and what is printed instead.
DIFFERENT: dict[str, tuple[int, str]] = {
    **dict.fromkeys(
        ("mc-clusterset", "mc-clusterset-json", "mc-joinconfig"), (1, "run antctl mc deploy first")
    ),
    **recorded.LIKE_KUBECTL,
    # Policies without a priority are sorted before the others; upstream's antctl dies.
    **{f"{mode}-np-sort-tierPriority": (0, r"^NAME +APPLIED-TO ") for mode in "rc"},
    # get featuregates has -o, and honours -s in the Pod.
    **{f"{mode}-fg-output-flag": (0, r'^\[\n  \{\n    "component": "agent",') for mode in "rc"},
    "c-fg-arg": (0, r"^Antrea Agent Feature Gates\n"),
    "inpod-fg-server-flag-ignored": (1, r"127\.0\.0\.1:1: connect: connection refused"),
    # What cannot be read counts as empty, and the list also comes through the Kubernetes API.
    **dict.fromkeys(
        ("fg-no-configmap", "fg-malformed", "fg-node-missing", "fg-no-ca"),
        (0, r"^Antrea Agent Feature Gates\n(.*\n)*\nAntrea Controller Feature Gates\n"),
    ),
    # Upstream looks for it below the working directory, although the path is absolute.
    "sb-node-list-missing": (
        1,
        "^Error: error when opening node-list-file: open HOME/nofile: no such file or directory\n$",
    ),
    # Rules for any address count in an evaluation, and a Pod reaches itself.
    **{f"{mode}-npe-to-front-lab": (0, r"\nacnp-group-rule <NONE> +\w+ 0 +In +Allow") for mode in "rc"},
    **{f"{mode}-npe-same-pod": (0, r"\n<NONE>") for mode in "rc"},
    # Upstream has `set` only in the aggregator's Pod.
    "set-remote": (1, r"^Error: unknown configuration parameter 'a'\."),
    # raw is JSON on one line, not a dump of the program's memory.
    **{f"{mode}-version-raw": (0, r'^\{"controllerVersion":') for mode in "rc"},
}
# Texts after these come from a library.
SAME_UP_TO = ("nor could InClusterConfig be used:", "at path 'HOME/bad':")


class World:
    def __init__(self, plane: ControlPlane, cluster: Cluster, home: Path) -> None:
        self.plane, self.cluster, self.home = plane, cluster, home
        self.names: recorded.Names | None = None

    async def fill(self) -> None:
        """The Kubernetes objects of the recorded cluster, and what follows from them."""
        await inputs.create_all(self.cluster.kube, native=True)
        await eventually(
            lambda: inputs.computed(self.plane, native=True), "everything is computed", ignoring=API_ERRORS
        )
        base = "/apis/controlplane.antrea.io/v1beta2"
        policies = (await self.plane.json(f"{base}/networkpolicies"))["items"]
        sources = [policy["sourceRef"] for policy in policies]
        self.names = recorded.Names({(ref.get("namespace", ""), ref["name"]): ref["uid"] for ref in sources})
        await self.plane.direct.get("/loglevel", {"level": "2"}, accept="*/*")

    async def run(
        self, argv: list[str], mode: str, monkeypatch: pytest.MonkeyPatch, **environment: str
    ) -> int:
        for name in ("POD_NAME", "KUBECONFIG", "KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"):
            monkeypatch.delenv(name, raising=False)
        monkeypatch.setenv("HOME", str(self.home))
        url = f"https://127.0.0.1:{self.plane.controller_port}"
        if mode == "remote":
            monkeypatch.setenv("KUBECONFIG", str(self.cluster.kubeconfig))
        elif mode.startswith("controller"):
            monkeypatch.setenv("POD_NAME", "antrea-controller-0")
            monkeypatch.setenv("ANTREA_RUN_DIR", str(self.plane.run_dir))
            monkeypatch.setenv("ANTREA_API_SERVER", url)
        for name, value in environment.items():
            monkeypatch.setenv(name, value.replace("HOME", str(self.home)))
        words = [word.replace("https://127.0.0.1:42010", url) for word in argv]
        words = [word.replace("HOME", str(self.home)) for word in words]
        return await asyncio.to_thread(main.run, words)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def empty(shared_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[World]:
    """A controller with the recorded gates on the Node n0, which is this machine; no policies."""
    home = tmp_path_factory.mktemp("home")
    (home / "bad").write_text("a: [\n b: }")
    async with running(tmp_path_factory.mktemp("controller"), shared_cluster) as plane:
        kube = shared_cluster.kube
        await add_node(kube)
        await set_config_map(kube, {"metadata": {"name": "antrea-config"}, "data": CONFIG_MAP})
        await eventually(lambda: plane.json(CONTROLLER_INFO), "the groups are available", ignoring=API_ERRORS)
        await eventually(
            lambda: plane.json(CONTROLLER_INFOS.path("antrea-controller")),
            "it says where it is",
            ignoring=API_ERRORS,
        )
        yield World(plane, shared_cluster, home)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def filled(empty: World) -> World:
    await empty.plane.kill("controller")
    await empty.plane.start_controller(featureGates=GATES)
    await empty.fill()
    return empty


async def add_node(kube: Any) -> None:
    """The controller's Node, which is this machine."""
    await kube.create(NODES.path(), {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n0"}})
    addresses = [{"type": "InternalIP", "address": "127.0.0.1"}]
    await kube.patch(NODES.path("n0", subresource="status"), {"status": {"addresses": addresses}})


async def set_config_map(kube: Any, document: dict[str, Any]) -> None:
    name = document["metadata"]["name"]
    try:
        await kube.delete(CONFIG_MAPS.path(name, "kube-system"))
    except ApiError as error:
        if error.status != 404:
            raise
    await kube.create(
        CONFIG_MAPS.path(namespace="kube-system"), {"apiVersion": "v1", "kind": "ConfigMap", **document}
    )


def named(choose: Callable[[Case], bool]) -> list[Any]:
    return [pytest.param(case, id=case["name"]) for case in recorded.CASES if choose(case)]


def is_empty(case: Case) -> bool:
    return bool(case["name"].startswith("empty-"))


# -- no policies: these come first -----------------------------------------------------------------------


@pytest.mark.asyncio(loop_scope="module")
@pytest.mark.parametrize("case", named(is_empty))
async def test_without_policies(
    case: Case, empty: World, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    code = await empty.run(case["argv"], case["mode"], monkeypatch)
    printed = capsys.readouterr()
    if "controllerinfo" in case["argv"]:
        assert code == 0
        check_info(printed.out, case["stdout"])
    else:
        assert (code, printed.out) == (case["exitCode"], case["stdout"])
        told = (
            r"No \w+ found\.\n" if printed.out == "\n\n" else re.escape(case["stderr"])
        )  # upstream is silent
        assert re.fullmatch(told, printed.err)


DEFAULT_GATES = [case for case in recorded.feature_gates() if case["name"].startswith("fg-default-")]
CHOSEN_GATES = [case for case in recorded.feature_gates() if not case["name"].startswith("fg-default-")]


@pytest.mark.asyncio(loop_scope="module")
@pytest.mark.parametrize("case", [pytest.param(case, id=case["name"]) for case in DEFAULT_GATES])
async def test_feature_gates_of_a_controller_with_the_defaults(
    case: Case, empty: World, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    await check_gates(case, empty, monkeypatch, capsys)


# -- with the recorded cluster's Kubernetes objects --------------------------------------------------------


@pytest.mark.asyncio(loop_scope="module")
@pytest.mark.parametrize("case", [pytest.param(case, id=case["name"]) for case in CHOSEN_GATES])
async def test_feature_gates(
    case: Case, filled: World, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    await check_gates(case, filled, monkeypatch, capsys)


async def check_gates(
    case: Case, world: World, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    kube, given = world.cluster.kube, case.get("given") or {}
    maps = given.get("configMaps") if isinstance(given, dict) else None
    own = {"metadata": {"name": "antrea-config"}, "data": CONFIG_MAP}
    if maps == []:
        await kube.delete(CONFIG_MAPS.path("antrea-config", "kube-system"))
    for document in maps or ():
        await set_config_map(kube, document)
    if case["name"] == "fg-node-missing":
        await kube.delete(NODES.path("n0"))
    try:
        code = await world.run(["antctl", "get", "featuregates"], "remote", monkeypatch)
    finally:
        await set_config_map(kube, own)
        for document in maps or ():
            if document["metadata"]["name"] != "antrea-config":
                await kube.delete(CONFIG_MAPS.path(document["metadata"]["name"], "kube-system"))
        if case["name"] == "fg-node-missing":
            await add_node(kube)
    printed = capsys.readouterr()
    if case["name"] in DIFFERENT:
        wanted_code, pattern = DIFFERENT[case["name"]]
        assert (code, printed.err) == (wanted_code, "")
        assert re.match(pattern, printed.out)
        return
    assert (code, printed.out, printed.err) == (case["exitCode"], case["stdout"], case.get("stderr", ""))


def kind(case: Case) -> str:
    """How a case is compared: equal to the letter (members of groups in any order); list: the same entries;
    endpoint: no entry is missing; info: the same fields or columns;
    decided, different: as named above; proxy: in test_antctl_proxy."""
    name, words = case["name"], [word for word in case["argv"][1:] if not word.startswith(("-", "https:"))]
    if name in DIFFERENT:
        return "different"
    if name == "proxy-run":
        return "proxy"
    if words[:1] == ["upgrade"]:  # recorded without output; see also test_api_storage
        return "storage"
    if name[2:].removeprefix("npe-") in DECIDED:
        return "decided"
    if "controllerinfo" in words or "ci" in words or "controllerinfos" in words:
        return "info" if case["exitCode"] == 0 else "equal"
    if (
        words[:1] == ["query"]
        and words[1:2] in (["endpoint"], ["endpoints"])
        and case["exitCode"] == 0
        and "stdoutIsHelpText" not in case
    ):
        return "endpoint"
    plain = [word for word in words if word not in ("json", "yaml", "table", "5s")]
    if case["exitCode"] == 0 and len(plain) == 2 and plain[1] in LISTS and "stdoutIsHelpText" not in case:
        return "list"
    return "equal"


@pytest.mark.asyncio(loop_scope="module")
@pytest.mark.parametrize("case", named(lambda case: not is_empty(case) and kind(case) != "proxy"))
async def test_command(
    case: Case, filled: World, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert filled.names is not None
    argv = [filled.names.here(word) for word in case["argv"]]
    code = await filled.run(argv, case["mode"], monkeypatch, **(case.get("env") or {}))
    printed = capsys.readouterr()
    out = printed.out.replace(FULL, recorded.VERSION)
    err = recorded.ELSEWHERE.sub("", printed.err.replace(str(filled.home), "HOME"))
    way = kind(case)
    if way == "different":
        wanted_code, pattern = DIFFERENT[case["name"]]
        assert code == wanted_code
        assert re.search(pattern, out + err)
        return
    if way == "storage":
        assert (code, out) == (0, "")
        assert re.fullmatch(r'(Skip (upgrading )?CRD "\w+\.crd\.antrea\.io" .*\n)+', err)
        return
    assert code == case["exitCode"], err
    for cut in SAME_UP_TO:
        if cut in case["stderr"]:
            assert err.partition(cut)[0] == case["stderr"].partition(cut)[0]
            return
    assert err == case["stderr"]
    if case.get("stdoutIsHelpText"):
        assert out.startswith("Usage:")
    elif way == "info":
        check_info(out, case["stdout"])
    elif way == "decided":
        assert action(out) == DECIDED[case["name"][2:].removeprefix("npe-")]
    elif way == "endpoint":
        ours, theirs = recorded.concerning(out), recorded.concerning(filled.names.here(case["stdout"]))
        for key, entries in theirs.items():
            if isinstance(entries, list):  # ours also knows of rules that name a group
                assert set(map(recorded.entry, entries)) <= set(map(recorded.entry, ours[key]))
            else:
                assert ours[key] == entries
    elif way == "list":
        check_list(case, out, filled)
    elif out != filled.names.here(case["stdout"]):
        ours, theirs = recorded.parsed(out), recorded.parsed(filled.names.here(case["stdout"]))
        assert recorded.comparable(ours) == recorded.comparable(theirs)


def check_list(case: Case, printed: str, world: World) -> None:
    assert world.names is not None
    ours, theirs = recorded.parsed(printed), recorded.parsed(world.names.here(case["stdout"]))
    ours, theirs = recorded.comparable(ours), recorded.comparable(theirs)
    if recorded.ANY_ORDER.search(case["name"]):
        ours, theirs = sorted(ours, key=recorded.in_order), sorted(theirs, key=recorded.in_order)
    assert ours == theirs


def action(printed: str) -> str:
    """What `query networkpolicyevaluation` says of the traffic, in any format."""
    answer = recorded.parsed(printed)
    if isinstance(answer, dict):
        return str(answer["response"]["rule"].get("action", "Isolate"))
    return str(answer[1][-1])


def check_info(printed: str, theirs: str) -> None:
    """The same columns, or the same fields; names, numbers and times are a cluster's own."""
    ours, wanted = recorded.parsed(printed), recorded.parsed(theirs)
    if isinstance(wanted, dict):
        assert shape(ours) == shape(wanted)
        return
    assert ours[0] == wanted[0]
    assert ours[1][0] == "kube-system/antrea-controller-0"
    assert len(ours) == len(wanted)


def shape(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: shape(item) for key, item in value.items()}
    return [shape(item) for item in value[:1]] if isinstance(value, list) else type(value).__name__


def test_the_counts_that_the_documentation_gives() -> None:
    """Of 279 recorded cases (and "own", the list of gates that others were recorded with)."""
    counts = Counter(kind(case) for case in recorded.CASES if not is_empty(case))
    counts["equal"] += sum(map(is_empty, recorded.CASES))
    for case in recorded.feature_gates():
        counts["different" if case["name"] in DIFFERENT else "equal"] += 1
    assert counts == {
        "equal": 162, "list": 44, "endpoint": 9, "info": 6, "decided": 18, "different": 36,
        "proxy": 1, "storage": 4,
    }  # fmt: skip
