"""antctl and the daemons validate configuration with one schema."""

from __future__ import annotations

import copy
import functools
import itertools
import json
import os
import random
import ssl
import subprocess
import sys
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from agent import config as agent
from agent.registry import FEATURES as AGENT_FEATURES
from aggregator import config as aggregator
from antctl.errors import CommandError
from antctl.install.settings import FILES, FIXED_KEYS, KEYS, Settings
from antctl.main import run
from controller import config as controller
from controller.registry import FEATURES as CONTROLLER_FEATURES
from runtime import tls
from runtime.errors import ConfigurationError
from tests.docs.pages import ROOT

VALUES: dict[type, list[Any]] = {
    bool: [True, False, "maybe"],
    int: [-1, 0, 1, 1400, 70000, "many"],
    float: [0, 2.5],
    list: [[], ["10.0.0.1"], ["10.0.0.0/16"], [4], "eth0"],
    str: ["", "y", "1e5", "1.3", "VersionTLS13", "dsr", "5s", "10.0.0.0/16", "a:b", "1-2", "a\nb: c"],
}
LOADERS: dict[str, Callable[[str], Any]] = {
    "agent": lambda path: agent.load(path, strict=False),
    "controller": lambda path: controller.load(path, ()),
}


@pytest.mark.parametrize("component", FILES)
def test_antctl_accepts_exactly_what_the_daemon_accepts(component: str, tmp_path: Path) -> None:
    def load(text: str) -> Any:
        (tmp_path / "file").write_text(text)
        return LOADERS[component](str(tmp_path / "file")).config

    chance, keys, verdicts = random.Random(1), KEYS[component], Counter[bool]()
    paths = [path for path in keys if path.partition(".")[0] not in FIXED_KEYS]
    paths = [path for path in paths if path != "egressAWS.enable"]  # needs botocore, which the image has
    empty = Settings(dict.fromkeys(FILES.values(), "{}"))
    for first in paths * 3:
        document: dict[str, Any] = {}
        assignments = []
        for path in dict.fromkeys([first, *chance.sample(paths, chance.randrange(3))]):
            value = chance.choice([*VALUES[keys[path].kind], *keys[path].spellings * 3])
            *parents, leaf = path.split(".")
            functools.reduce(lambda section, name: section.setdefault(name, {}), parents, document)[leaf] = (
                value
            )
            assignments.append(f"{component}.{path}={value if isinstance(value, str) else json.dumps(value)}")
        expected = written = None
        with suppress(ConfigurationError):
            expected = load(json.dumps(document))
        with suppress(CommandError):
            settings = copy.deepcopy(empty)
            for assignment in assignments:
                settings.assign(assignment)
            settings.validate()
            written = load(settings.data()[FILES[component]])
        assert written == expected, assignments
        verdicts[expected is None] += 1
    assert min(verdicts[True], verdicts[False]) > 30


@pytest.mark.parametrize(
    ("component", "features"), [("agent", AGENT_FEATURES), ("controller", CONTROLLER_FEATURES)]
)
def test_set_writes_a_gate_for_each_daemon_that_reads_it(component, features) -> None:
    settings = Settings({})
    for gate in {gate for feature in features for gate in feature.gates}:
        settings.assign(f"featureGates.{gate}=true")
        assert settings.get(f"featureGates.{gate}", component) is True, gate


def test_upgrade_keeps_a_file_that_the_agent_accepts_with_warnings() -> None:
    text = (
        "# ours\nnewerKey: 1\nnplPortRange: 1-2\nclusterPort: 10350\nhostGateway: antrea-gateway-0123\n"
        "featureGates: {NewerGate: true, FlowExporter: true}\nflowExporter: {flowPollInterval: soon}\n"
    )
    settings = Settings({FILES["agent"]: text})
    settings.validate()
    assert settings.data()[FILES["agent"]] == text
    for name in ("newerKey", "NewerGate", "nplPortRange", "flowPollInterval", "clusterPort", "hostGateway"):
        assert name in " ".join(settings.warnings())


def test_invalid_stored_file_can_be_read_and_repaired() -> None:
    settings = Settings({FILES["agent"]: "tlsMinVersion: 1.3"})
    assert settings.effective("hostGateway") == "antrea-gw0"
    assert settings.effective("selfSignedCert", "controller") is True
    with pytest.raises(CommandError, match=r"tlsMinVersion in antrea-agent\.conf"):
        settings.validate()
    settings.assign("tlsMinVersion=null")
    settings.assign("tunnelType=VXLAN")
    settings.validate()
    assert settings.data()[FILES["agent"]] == "tunnelType: vxlan\n"


def test_install_prints_warnings(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setenv("KUBECONFIG", os.devnull)
    assert run(["antctl", "install", "--dry-run", "--image=a", "--set=flowExporter.enable=true"]) == 0
    assert "Warning: No flows are exported" in capsys.readouterr().err


@pytest.mark.parametrize("text", ["flowAggregatorAddress: flüsse.example", "apiServer: {apiPort: 14739}"])
def test_aggregator_schema_rejects_what_cannot_be_served(text: str) -> None:
    with pytest.raises(ConfigurationError, match=text.partition(":")[0]):
        aggregator.parse(text, "file")


def test_accepted_cipher_suites_are_those_of_openssl() -> None:
    accepted = set()
    for exchange, cipher, digest in itertools.product(
        ("RSA", "ECDHE_RSA", "ECDHE_ECDSA"),
        ("AES_128_GCM", "AES_256_GCM", "AES_128_CBC", "AES_256_CBC", "CHACHA20_POLY1305"),
        ("SHA", "SHA256", "SHA384"),
    ):
        with suppress(ConfigurationError):
            accepted.update(tls.cipher_suites(f"TLS_{exchange}_WITH_{cipher}_{digest}", "file"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_ciphers("kRSA+AES:ECDHE+AES:ECDHE+CHACHA20:!AESCCM")
    assert accepted == {each["name"] for each in context.get_ciphers() if each["protocol"] != "TLSv1.3"}


def test_every_key_without_effect_is_listed_as_unsupported() -> None:
    page = (ROOT / "docs" / "reference/compatibility.md").read_text()
    inert = {path.rpartition(".")[2] for keys in KEYS.values() for path, key in keys.items() if key.inert}
    assert inert
    assert [name for name in inert if f"`{name}`" not in page] == []


WITHOUT_UNIX = """
import asyncio, os, signal, socket, sys  # the standard library has its own code for Windows

del os.uname, os.getuid, os.sysconf, os.O_NONBLOCK, signal.SIGHUP, socket.AF_UNIX, socket.AF_NETLINK
absent = "fcntl grp pwd resource termios ovs pyroute2 uvloop botocore duckdb grpc aiohttp apiserver"
sys.modules.update(dict.fromkeys(absent.split()))
import agent.config, aggregator.config, controller.config

assert agent.config.parse("", "file").node_name == ""
assert controller.config.parse("{egressAWS: {enable: true}, clientCAFile: /absent}", "file").notes == ()
assert aggregator.config.parse("flowStore: {path: /absent}", "file").flow_store.enable
"""
OTHER_COMMANDS = """
import importlib, sys
from antctl.cli.registry import COMMANDS
import antctl.status.reporting, antctl.multicluster.deploy, antctl.multicluster.membership

for module in {spec.module for spec in COMMANDS} - {"setaggregator"}:
    importlib.import_module(f"antctl.commands.{module}")
print(*{"agent", "controller", "aggregator"} & sys.modules.keys())
"""


def test_schemas_need_neither_unix_nor_the_daemons_environment() -> None:
    environment = {"ANTREA_REQUIRE_ENCRYPTION": "ipsec", "NODE_NAME": "laptop"}
    assert subprocess.call([sys.executable, "-c", WITHOUT_UNIX], cwd=ROOT, env=environment) == 0


def test_other_commands_do_not_import_the_schemas() -> None:
    assert subprocess.check_output([sys.executable, "-c", OTHER_COMMANDS], cwd=ROOT).split() == []
