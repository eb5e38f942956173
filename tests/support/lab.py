"""Start labs for tests. A file that leaves its lab intact can use one of sharedlabs.py instead."""

from __future__ import annotations

import asyncio
import os
import secrets
import shutil
import sys
import zlib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from lab.handle import Lab
from tests.support.daemons import forbid_in_unit_tier
from tests.support.patience import stretched
from tests.support.periods import lab_configs


def reboot_with_unit(lab: Lab, node: str) -> None:
    """Reboot a node as if it had the systemd unit that loads the saved Node policies."""
    script = Path(__file__).parents[2] / "deploy/node-policies/antrea-node-policies"
    state = lab.directory.node(node).state
    lab.reboot(node, before_network=["env", f"ANTREA_STATE_DIR={state}", str(script)])


@contextmanager
def running_lab(
    prefix: str = "t",
    nodes: int = 2,
    family: str = "ipv4",
    base: Path | None = None,
    datapath: str = "userspace",
    traffic_mode: str = "encap",
    controllers: int = 1,
    proxy_all: bool = False,
    feature_gates: Mapping[str, bool] = {},
    encryption: str = "none",
    agent_config: Path | None = None,
    flows: bool = False,
    load: Path | None = None,
    controller_config: Path | None = None,
    failover: bool = False,
    acceleration: str = "",
) -> Iterator[Lab]:
    """Yield a ready, uniquely named lab and always remove it afterwards. Print log tails on failure.

    The lab has the long periods of ``tests.support.periods``, unless ``failover`` is true.
    """
    forbid_in_unit_tier("a lab")
    lab = Lab(f"{prefix}-{secrets.token_hex(2)}", base)
    failed = True
    try:
        with lab_configs(agent_config, controller_config, failover) as configs:
            lab.up(
                nodes,
                family,
                say=lambda text: print("lab:", text, file=sys.stderr),
                datapath=datapath,
                traffic_mode=traffic_mode,
                controllers=controllers,
                proxy_all=proxy_all,
                feature_gates=feature_gates,
                encryption=encryption,
                flows=flows,
                load=load,
                acceleration=acceleration,
                **configs,
            )
        yield lab
        failed = False
    finally:
        if lab.directory.exists:
            if failed and not isinstance(sys.exception(), KeyboardInterrupt | asyncio.CancelledError):
                print_logs(lab)
            lab.down()


def lab_of_checkout(what: str) -> Lab:
    """Return an unstarted lab whose name is unique to this checkout, so that checkouts can run tests
    concurrently. Removes leftovers of a killed run.
    """
    place = zlib.crc32(str(Path(__file__).resolve()).encode()) & 0xFFFF
    lab = Lab(f"{what}-{place:04x}")
    if lab.directory.exists:
        lab.down()
    return lab


def agent_get(lab: Lab, node: str, path: str) -> str:
    """Return the response body of a path in an agent's API. Raises CalledProcessError if it is down."""
    token = next(lab.directory.node(node).run.rglob("loopback-client-token")).read_text().strip()
    curl = ["curl", "-sk", "--noproxy", "*", "--oauth2-bearer", token, f"https://127.0.0.1:10350{path}"]
    return lab.run_on_node(node, curl, stretched(30)).stdout


def print_logs(lab: Lab, lines: int = 15) -> None:
    """Print the last lines of each of the lab's logs."""
    for path in sorted(lab.directory.path.rglob("*.log")):
        text = path.read_text(errors="replace").splitlines()[-lines:]
        if text:
            print(f"--- {path.relative_to(lab.directory.path)}", *text, sep="\n", file=sys.stderr)


def command(name: str) -> str:
    """Return the path of a project command in the current interpreter's directory."""
    found = shutil.which(name, path=os.path.dirname(sys.executable))
    assert found is not None, f"{name} is not installed in this environment"
    return found
