"""Antrea's writers of CNI configurations, in random order with models of Istio, Linkerd and Multus."""

from __future__ import annotations

import json
import os
import random
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from agent.container.clean_node import remove_files
from agent.container.install_cni import AGENT_RAN, install_configuration
from agent.container.install_cni_chaining import Chaining
from agent.container.migration import cniconfig
from agent.core.cni import confdir
from agent.core.cni.runtimecheck import diagnose
from agent.host.containerruntime import CNIDirectories, ContainerRuntime
from tests.support.cni_installers import (
    CopyingIstio,
    Host,
    Installer,
    Istio,
    Linkerd,
    Multus,
    ThinMultus,
    load,
    network,
    store,
)

FIRST_SEED = int(os.environ.get("ANTREA_SEED", "0"))
MODES = ("direct", "when-ready", "chained")
OWN = "10-antrea.conflist"


class Node(Host):
    """A Node with an earlier plugin's file, which is the primary one with chaining."""

    def __init__(self, root: Path, mode: str, *installers: type[Installer]) -> None:
        super().__init__(root)
        self.mode, self.has_agent, self.run = mode, False, root / "run"
        self.run.mkdir()
        self.installers = [each(self) for each in installers]
        self.primary, self.configured = (
            network("old", "ptp", "egress-cni"),
            network("antrea", "antrea", "portmap"),
        )
        self.write_primary()

    def write_primary(self) -> None:
        store(self.conf / "10-old.conflist", self.primary)

    def change_primary(self) -> None:
        self.primary = network("old", "ptp", "egress-cni", mtu=self.primary["plugins"][0].get("mtu", 0) + 1)
        self.write_primary()

    def start_agent(self) -> None:
        (self.bin / "antrea").touch()
        (source := self.root / "configmap").write_text(json.dumps(self.configured))
        conflist = None if self.mode == "chained" else source
        install_configuration(self.root, conflist, self.run, self.mode == "when-ready", 0o644)
        self.has_agent, self.must_publish = True, self.mode == "when-ready"

    def run_agent(self) -> None:
        if self.has_agent and self.mode == "chained":
            Chaining(self.conf, 0o644).reconcile()
        elif self.has_agent and self.must_publish:
            (self.run / AGENT_RAN).touch()
            self.must_publish = False
            confdir.publish(self.conf / OWN, (self.run / OWN).read_bytes(), 0o644, self.is_installed)

    def is_installed(self, plugin: str) -> bool:
        return (self.bin / plugin).exists()

    def upgrade(self) -> None:
        """Add or remove an entry of the ConfigMap that could also be an installer's."""
        (self.bin / "custom").touch()
        extra = () if len(self.configured["plugins"]) > 2 else ("custom",)
        self.configured = network("antrea", "antrea", "portmap", *extra)
        self.start_agent()

    def reboot(self) -> None:
        (self.run / AGENT_RAN).unlink(missing_ok=True)
        self.start_agent()

    def lose_tunnels(self) -> None:
        if self.has_agent and self.mode == "when-ready":
            confdir.withdraw(self.conf / OWN, self.is_installed)
            self.must_publish = True

    def running(self) -> list[Installer]:
        return [each for each in self.installers if each.is_running]

    def settle(self) -> None:
        """Let all programs react until no file changes. Fails if two of them fight."""
        for _ in range(6):
            before = self.snapshot()
            self.run_agent()
            for each in self.running():
                each.watch()
            if self.snapshot() == before:
                return
        raise AssertionError("the files keep changing")

    def is_right(self) -> bool:
        own = (
            [*self.primary["plugins"], {"type": "antrea"}]
            if self.mode == "chained"
            else self.configured["plugins"]
        )
        meshes = [each.plugin for each in self.running() if not isinstance(each, Multus)]
        expected = Counter([*(each["type"] for each in own), *meshes])
        called = Counter(self.calls())
        if any(isinstance(each, CopyingIstio | ThinMultus) for each in self.running()):
            # In a copy, an entry that has left the ConfigMap cannot be told from an installer's.
            del expected["custom"], called["custom"]
        return called == expected and self.entries()[0] == own[0]

    def problem(self) -> str:
        runtime = ContainerRuntime("containerd", "/socket", self.root)
        return diagnose(runtime, CNIDirectories(conf_dir="/etc/cni/net.d", bin_dirs=["/opt/cni/bin"]))


def act(node: Node, rng: random.Random, history: list[str]) -> None:
    """Take a few steps, between which only some programs react, and then let all settle."""
    steps: list[Callable[[], None]] = [node.start_agent, node.upgrade, node.reboot, node.lose_tunnels]
    steps += [node.change_primary, node.write_primary, node.run_agent]
    for _ in range(rng.randint(1, 4)):
        others = [each.start for each in node.installers]
        others += [step for each in node.running() for step in (each.watch, each.uninstall)]
        step = rng.choice(steps + others)
        history.append(f"{type(step.__self__).__name__}.{step.__name__}")
        step()
        for each in node.running():  # an entry that was only in Multus's file disappears without a trace
            if (path := getattr(each, "path", None)) and "multus" in path.name and not path.exists():
                each.start()
    history.append("settle")
    node.settle()


def seeds(count: int) -> Sequence[int]:
    return range(FIRST_SEED, FIRST_SEED + count)


@pytest.mark.parametrize("mode", MODES)
def test_each_mesh_is_called_once_while_it_is_installed(tmp_path: Path, mode: str) -> None:
    for seed in seeds(40):
        node, rng, history = Node(tmp_path / str(seed), mode, Istio, Linkerd), random.Random(seed), []
        for _ in range(12):
            act(node, rng, history)
            if not node.has_agent:
                continue
            if not all(map(node.is_installed, node.calls())):  # Istio has left a file that is not first
                assert mode != "chained", (seed, history)
                assert "needs the plugin istio-cni" in node.problem(), (seed, history)
                node.start_agent()
                node.settle()
            if "which does not call it" in node.problem():  # the displaced file had just lost the entry
                assert (mode != "chained", node.installers[0].path.name) == (True, "10-old.conflist"), seed
                node.installers[0].start()
            assert (node.is_right(), node.problem()) == (True, ""), (seed, history, node.calls())


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(
    "installers",
    [(Multus, Istio, Linkerd), (ThinMultus, Istio), (CopyingIstio, Linkerd), (Multus, CopyingIstio)],
)
def test_condition_is_true_only_if_each_plugin_is_called_once(tmp_path: Path, mode: str, installers) -> None:
    for seed in seeds(15):
        node, rng, history = Node(tmp_path / str(seed), mode, *installers), random.Random(seed), []
        for _ in range(12):
            act(node, rng, history)
            if node.has_agent:
                assert node.is_right() == (not node.problem()), (seed, history, node.calls(), node.problem())


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("installer", [Multus, ThinMultus, CopyingIstio])
def test_restart_of_an_earlier_installer_is_the_remedy(tmp_path: Path, mode: str, installer) -> None:
    node = Node(tmp_path, mode, installer)
    node.installers[0].start()
    node.start_agent()
    node.settle()
    assert "does not call antrea" in node.problem()
    assert "estart" in node.problem()
    node.installers[0].start()
    node.settle()
    assert (node.is_right(), node.problem()) == (True, "")


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("event", ["start_agent", "upgrade", "reboot", "lose_tunnels", "change_primary"])
def test_entries_stay_without_the_help_of_their_installers(tmp_path: Path, mode: str, event: str) -> None:
    node = Node(tmp_path, mode, Istio)
    node.start_agent()
    node.settle()
    node.installers[0].start()
    (node.bin / "unknown").touch()
    store(first := node.files()[0], load(first) | {"plugins": [*node.entries(), {"type": "unknown"}]})
    getattr(node, event)()
    node.run_agent()
    assert node.calls()[-2:] == ["istio-cni", "unknown"]


@pytest.mark.parametrize("mode", MODES)
def test_mesh_that_was_installed_first_is_called(tmp_path: Path, mode: str) -> None:
    node = Node(tmp_path, mode, Istio)
    for step in (node.installers[0].start, node.start_agent, node.run_agent):
        step()
    assert node.is_right()


def test_entry_that_was_removed_from_the_copy_does_not_return_from_the_primary(tmp_path: Path) -> None:
    node = Node(tmp_path, "chained", Istio)
    (istio,) = node.installers
    for step in (istio.start, node.start_agent, node.settle, istio.start, node.settle):
        step()
    assert istio.entry in node.entries()
    istio.edit(node.files()[0])
    for step in (node.run_agent, node.reboot, node.run_agent):
        step()
        assert node.calls() == ["ptp", "egress-cni", "antrea"]


def test_unknown_entry_of_a_displaced_network_stays_there(tmp_path: Path) -> None:
    node = Node(tmp_path, "direct")
    (node.bin / "dnsname").touch()
    store(node.conf / "10-old.conflist", network("podman", "ptp", "dnsname"))
    node.start_agent()
    assert (node.calls(), node.problem()) == (["antrea", "portmap"], "")


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("installer", [Istio, CopyingIstio])
def test_uninstalling_returns_a_mesh_to_the_other_plugin(tmp_path: Path, mode: str, installer) -> None:
    node = Node(tmp_path, mode, installer)
    for step in (node.start_agent, node.settle, node.installers[0].start, node.lose_tunnels):
        step()
    remove_files(node.root)
    if installer is CopyingIstio:
        node.installers[0].start()
    assert node.calls() == ["ptp", "egress-cni", "istio-cni"]
    assert not list(node.conf.glob("*antrea*"))


@pytest.mark.parametrize("mode", ["direct", "when-ready"])
@pytest.mark.parametrize("gradual", [True, False], ids=["node by node", "cut-over"])
@pytest.mark.parametrize("istio", [Istio, CopyingIstio])
def test_meshes_survive_each_stage_of_a_migration(tmp_path: Path, mode: str, gradual: bool, istio) -> None:
    for seed in seeds(25):
        migrate(Node(tmp_path / str(seed), mode, istio, Linkerd), gradual, seed)


def migrate(node: Node, gradual: bool, seed: int) -> None:
    rng = random.Random(seed)

    def let_installers_act(is_refusing: bool = False) -> None:
        for each in rng.sample(node.installers, 2):
            if rng.random() < 0.25 and not isinstance(each, CopyingIstio):  # a later copy is not first
                each.start()
            elif each.is_running:
                each.watch()
        assert not is_refusing or node.calls()[0] == "portmap", seed

    def expect(*own: str) -> None:
        """The check comes before the installers can repair anything."""
        assert node.calls()[:2] == list(own), seed
        assert sorted(node.calls()[2:]) == sorted(each.plugin for each in node.running()), seed
        let_installers_act()

    def stop_pods() -> None:
        cniconfig.refuse_new_pods(node.root, node.bin)
        assert not cniconfig.uses_antrea(node.root)
        let_installers_act(is_refusing=True)

    if isinstance(node.installers[0], CopyingIstio):
        node.installers[0].start()
    let_installers_act()
    stop_pods()
    if not gradual:
        cniconfig.disable_others(node.root)
    node.start_agent()
    if is_early := rng.random() < 0.5:
        node.run_agent()
    let_installers_act(is_refusing=True)
    (cniconfig.use_antrea if gradual else cniconfig.remove_override)(node.root)
    if not is_early:
        node.run_agent()
    expect("antrea", "portmap")
    if gradual:
        assert cniconfig.uses_antrea(node.root)
        node.lose_tunnels()
        assert node.mode == "direct" or "antrea" not in node.calls(), seed
        node.reboot()
        node.run_agent()
        expect("antrea", "portmap")
        if rng.random() < 0.7:
            cniconfig.disable_others(node.root)
            cniconfig.remove_override(node.root)
            expect("antrea", "portmap")
    stop_pods()
    if node.running() and rng.random() < 0.3:
        rng.choice(node.running()).uninstall()
    remove_files(node.root)
    if rng.random() < 0.5:
        node.write_primary()
    let_installers_act(is_refusing=True)
    cniconfig.restore_others(node.root)
    cniconfig.remove_override(node.root)
    expect("ptp", "egress-cni")
    assert not list(node.conf.glob("*antrea*")), seed
