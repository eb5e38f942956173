"""The Dockerfile builds an image in which every command runs."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.deploy import image
from tests.support import release
from tests.support.patience import stretched
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.image, pytest.mark.timeout(1800)]
PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@pytest.fixture(scope="module")
def root(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("root")
    image.unpack(image.archive(), root)
    assert not (root / "etc/openvswitch/system-id.conf").exists(), "all nodes would share this ID"
    return root


def run(root: Path, *words: str, **environment: str) -> subprocess.CompletedProcess[str]:
    variables = [f"{key}={value}" for key, value in {"PATH": PATH, **environment}.items()]
    return subprocess.run(
        ["unshare", "--mount", "--net", "chroot", str(root), "/usr/bin/env", "-i", *variables, *words],
        capture_output=True, text=True, timeout=stretched(60),
    )  # fmt: skip


def test_it_has_every_command_of_the_project(root: Path) -> None:
    document = tomllib.loads((image.ROOT / "pyproject.toml").read_text())
    files = document["tool"]["setuptools"]["script-files"]
    commands = {*document["project"]["scripts"], *(Path(file).name for file in files)}
    assert commands <= {path.name for path in (root / "usr/local/bin").iterdir()}


@pytest.mark.parametrize(
    ("words", "status", "expected"),
    [
        (("antrea-controller", "--version"), 0, "antrea-controller v2.7.0"),
        (("flow-aggregator", "--version"), 0, "flow-aggregator v2.7.0"),
        (("antrea-controller", "--config=/nowhere"), 1, "/nowhere cannot be read"),
        (("antrea-agent", "--version"), 0, "antrea-agent v2.7.0"),
        (("antctl", "version"), 1, "antctlVersion: v2.7.0"),
        (("kubectl-antctl", "--help"), 0, "kubectl-antctl"),
        (("antrea-lab", "--help"), 0, "are network namespaces"),
        (("antrea-cni", "install", "/tmp/plugins"), 0, "/tmp/plugins/antrea"),
        (("install_cni", "--help"), 0, "SKIP_CNI_BINARIES"),
        (("install_cni_chaining", "--help"), 0, "--monitor"),
        (("container_liveness_probe", "ovs"), 1, "ovsdb-server does not answer"),
        (("start_ovs", "--help"), 0, "Open vSwitch"),
        (("start_bird", "--help"), 0, "BIRD"),
        (("start_nft_owner", "--help"), 0, "nftables"),
        (("start_suricata", "--help"), 0, "Suricata"),
        (("setpriv", "--pdeathsig", "KILL", "bird", "--version"), 0, "BIRD version 2"),
        (("ip", "-V"), 0, "iproute2"),
        (("nft", "--version"), 0, "nftables"),
        (("iptables-nft", "--version"), 0, "nf_tables"),
        (("iptables-legacy", "--version"), 0, "legacy"),
        (("suricata", "-V"), 0, "version 8."),
        (("ethtool", "--version"), 0, "ethtool"),
        (("modprobe", "--version"), 0, "kmod"),
        (("python3", "-m", "http.server", "--help"), 0, "usage: server.py"),  # antctl check installation
        (("timeout", "5", "ovs-vsctl", "--version"), 0, "Open vSwitch"),
    ],
    ids=lambda value: " ".join(value) if isinstance(value, tuple) else "",
)
def test_commands_run(root: Path, words: tuple[str, ...], status: int, expected: str) -> None:
    done = run(root, *words)
    assert (done.returncode, expected in done.stdout + done.stderr) == (status, True), done


def test_no_module_is_compiled_at_a_start(root: Path) -> None:
    script = (
        "import sys, antctl.main, agent.main, controller.main; from pathlib import Path; "
        "print([name for name, module in sys.modules.items() if getattr(module, '__cached__', None) "
        "and not Path(module.__cached__).exists()])"
    )
    done = run(root, "python3", "-c", script)
    assert done.stdout == "[]\n", done


def test_it_has_the_libraries_of_the_flow_store_and_the_sinks(root: Path) -> None:
    script = (
        "import botocore.session, clickhouse_driver.compression.lz4, duckdb\n"
        "for service in 'ec2', 's3', 'sts':\n"
        "    botocore.session.Session().create_client(service, 'x', endpoint_url='http://127.0.0.1:1')"
    )
    login = {"AWS_ACCESS_KEY_ID": "dummy", "AWS_SECRET_ACCESS_KEY": "dummy"}
    done = run(root, "python3", "-c", script, AWS_EC2_METADATA_DISABLED="true", **login)
    assert done.returncode == 0, done.stderr


def test_the_cni_plugins_are_installed_on_the_host(root: Path) -> None:
    (root / "etc/antrea/antrea-cni.conflist").write_text("{}")
    done = run(root, "install_cni", SKIP_LOADING_KERNEL_MODULES="1")
    assert done.returncode == 0, done.stderr
    plugins = root / "host/opt/cni/bin"
    assert {path.name for path in plugins.iterdir()} == {
        "antrea",
        "antrea.d",
        "loopback",
        "portmap",
        "bandwidth",
    }
    modules = {path.stem for path in (plugins / "antrea.d" / "lib").rglob("encodings/*.py")}
    compiled = {path.name.partition(".")[0] for path in (plugins / "antrea.d" / "lib").rglob("*.pyc")}
    assert {"utf_8"} <= modules <= compiled, "the others are in the interpreter itself"
    (root / "host/proc/self").mkdir(parents=True)
    (root / "host/proc/self/exe").symlink_to("/opt/cni/bin/antrea")
    for name in ("antrea", "loopback", "portmap", "bandwidth"):  # on a host without libraries or a shell
        done = run(root, "chroot", "/host", f"/opt/cni/bin/{name}", CNI_COMMAND="VERSION")
        assert done.returncode == 0, done
        assert "1.0.0" in json.loads(done.stdout)["supportedVersions"]


def start_ovs_command(root: Path) -> list[str]:
    # /dev and /proc are the runtime's to provide.
    mounts = f"mount --rbind /dev {root}/dev && mount -t proc proc {root}/proc"
    return ["sh", "-ec", f'{mounts} && exec chroot {root} /usr/bin/env -i PATH={PATH} start_ovs "$@"', "sh"]


@contextmanager
def running_ovs(root: Path, *command: str | Path) -> Iterator[None]:
    process = subprocess.Popen(["unshare", "--mount", "--net", "--propagation", "private", *command])
    try:
        wait_until(
            lambda: process.poll() is not None or run(root, "container_liveness_probe", "ovs").returncode == 0
        )
        assert process.poll() is None
        yield
    finally:
        process.send_signal(signal.SIGTERM)  # unshare, sh and chroot have each become the next
        process.wait(15)


def test_open_vswitch_runs_in_the_image(root: Path) -> None:
    with running_ovs(root, *start_ovs_command(root)):
        assert vsctl(root, "get Open_vSwitch . other_config:flow-restore-wait") == ['"true"']
    assert run(root, "container_liveness_probe", "ovs").returncode == 1


def vsctl(root: Path, arguments: str) -> list[str]:
    command = ["ovs-vsctl", "--db=unix:./db.sock", *arguments.split()]
    return subprocess.check_output(
        command, env={**os.environ, "OVS_RUNDIR": f"{root}/run/openvswitch"}, text=True, timeout=stretched(60)
    ).split()


def test_the_ovs_database_survives_rollback_and_upgrade(root: Path, tmp_path: Path) -> None:
    """0.2.0 runs with this machine's Open vSwitch, which on Debian 12 is that of its image."""
    if reason := release.why_not(release.V0_2_0):
        pytest.skip(reason)
    if " 3.1." not in subprocess.check_output(["ovsdb-server", "--version"], text=True):
        pytest.skip("this machine does not have Open vSwitch 3.1")
    start_ovs = release.Installation(tmp_path, release.source(release.V0_2_0)).commands / "start_ovs"
    old = [start_ovs, f"--run-dir={root}/run/openvswitch", f"--log-dir={tmp_path}"]
    new, schemas = start_ovs_command(root), []
    for turn, command in enumerate((new, old, new, old)):
        with running_ovs(root, *command, "--userspace"):
            vsctl(root, "--may-exist add-br b -- set bridge b datapath_type=netdev")
            vsctl(root, f"add-port b p{turn} -- set interface p{turn} type=internal external_ids:pod={turn}")
            for each in range(turn + 1):
                found = vsctl(root, f"get interface p{each} external_ids:pod ofport")
                assert found == [f'"{each}"', str(each + 1)]
        schemas.append(
            subprocess.check_output(["ovsdb-tool", "db-version", root / "run/openvswitch/conf.db"])
        )
    assert schemas[0] == schemas[2] != schemas[1] == schemas[3]


def test_ovs_ctl_restarts_open_vswitch_and_restores_its_flows(root: Path) -> None:
    inner = """
        export OVS_RUNDIR=/tmp/ovs-ctl OVS_DBDIR=/tmp/ovs-ctl PATH=$PATH:/usr/share/openvswitch/scripts
        mkdir $OVS_RUNDIR
        ovs-ctl --system-id=random --no-mlockall start
        ovs-vsctl add-br b -- set bridge b datapath_type=netdev
        ovs-ofctl add-flow b priority=77,actions=drop
        ovs-ctl --system-id=random --no-mlockall restart
        ovs-ofctl dump-flows b
    """
    # ovs-ctl loads the kernel module unless this directory exists; the userspace datapath needs none.
    module = "mount -t tmpfs none sys && mkdir -p sys/module/openvswitch"
    mounts = f"mount --rbind /dev dev && mount -t proc proc proc && {module}"
    script = f'{mounts} && exec chroot . /usr/bin/env -i PATH={PATH} sh -ec "$0"'
    words = ["unshare", "--mount", "--net", "--pid", "--kill-child", "sh", "-ec", script, inner]
    done = subprocess.run(words, cwd=root, capture_output=True, text=True, timeout=stretched(120))
    assert "priority=77" in done.stdout, done
    assert "not found" not in done.stderr


def test_strongswan_runs_in_it_and_learns_of_a_tunnel(root: Path) -> None:
    inner = """
        export OVS_RUNDIR=/var/run/openvswitch
        rm -rf $OVS_RUNDIR && mkdir $OVS_RUNDIR && cd $OVS_RUNDIR
        ovsdb-tool create conf.db
        ovsdb-server $PWD/conf.db --remote=punix:db.sock --detach
        ovs-vsctl --no-wait init -- add-br b -- add-port b peer \\
            -- set interface peer type=gre options:psk=key options:remote_ip=127.0.0.2
        container_liveness_probe ovs-ipsec && exit 1
        start_ovs_ipsec &
        until /usr/lib/ipsec/stroke statusall | awk '/peer-1: +child:.*gre/ { n++ } END { exit !n }'
        do sleep 0.2; done
        container_liveness_probe ovs-ipsec
        kill $! && wait $!
    """
    mounts = "mount --rbind /dev dev && mount -t proc proc proc"
    script = f'{mounts} && exec chroot . /usr/bin/env -i PATH={PATH} sh -ec "$0"'
    alone = ["unshare", "--mount", "--net", "--pid", "--kill-child"]
    subprocess.run([*alone, "sh", "-ec", script, inner], cwd=root, timeout=120, check=True)


def test_it_has_no_pip_and_no_setuid_programs(root: Path) -> None:
    assert "No module named pip" in run(root, "python3", "-m", "pip").stderr
    found = run(root, "find", "/usr", "-type", "f", "-perm", "/6000")
    assert (found.returncode, found.stdout) == (0, "")


SURICATA = """
import asyncio, pathlib, subprocess
from agent.core.suricata import INLET, OUTLET, process as suricata, signatures
from agent.net.model import L7Protocol

async def main():
    for name in (INLET, OUTLET):
        subprocess.run(["ip", "link", "add", name, "up", "type", "veth"], check=True)
    places = pathlib.Path("/run/antrea/suricata"), pathlib.Path("/var/log/antrea/l7engine")
    async with suricata.running(await suricata.find(), *places, {}) as running:
        await running.load(1, signatures.signatures("policy", "rule", [L7Protocol("http", path="/")]))

asyncio.run(main())
"""


def test_suricata_runs_in_it_as_the_agent_starts_it(root: Path) -> None:
    root.chmod(0o755)  # it does not run as root
    mounts = f"mount --rbind /dev {root}/dev && mount -t proc proc {root}/proc"
    script = f"{mounts} && exec chroot {root} /usr/bin/env -i PATH={PATH} python3"
    words = ["unshare", "--mount", "--net", "--propagation", "private", "sh", "-ec", script]
    done = subprocess.run(words, input=SURICATA, capture_output=True, text=True, timeout=200)
    assert done.returncode == 0, done.stderr
