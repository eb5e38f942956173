"""start_ovs_ipsec: run strongSwan and ovs-monitor-ipsec until the container stops.

    ovs-monitor-ipsec ─▶ ipsec.conf, ipsec.secrets ─▶ starter ─▶ charon ─▶ the kernel

If one daemon dies, all are restarted. charon is always stopped with SIGKILL, so that policies and SAs stay in
the kernel and at the peers, and carry traffic until new ones are negotiated.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import struct
import sys
import time
from pathlib import Path

import click

from agent.config.ipsec import DIRECTORY, VICI_SOCKET
from runtime import log, process, syscalls
from runtime.backoff import Backoff
from runtime.errors import ConfigurationError
from runtime.files import replace_file
from runtime.tasks import Supervisor

logger = log.get("agent.container.ipsec")

STARTER = "/usr/lib/ipsec/starter"
MONITOR = "/usr/share/openvswitch/scripts/ovs-monitor-ipsec"
COMMAND = Path(__file__).with_name("ipsec.sh")
PACKAGES = {
    MONITOR: "openvswitch-ipsec",
    STARTER: "strongswan-starter",
    "/usr/lib/ipsec/plugins/libstrongswan-openssl.so": "libstrongswan-standard-plugins",
    "/usr/lib/ipsec/plugins/libstrongswan-vici.so": "strongswan-swanctl",
}
PID_FILES = ("/var/run/charon.pid", "/var/run/starter.charon.pid")  # strongSwan has no setting for them
PATIENCE = 60.0  # seconds for charon to open its socket

STRONGSWAN_CONF = """\
charon {{
    load = random nonce openssl kdf pem pkcs1 pkcs8 x509 constraints kernel-netlink socket-default stroke vici
    threads = 24
    install_routes = no
    make_before_break = yes
    retransmit_timeout = 1
    retransmit_limit = 4
    retransmit_tries = 8
    filelog {{
        stderr {{
            default = 0
            time_format = %FT%T
            ike_name = yes
            flush_line = yes
        }}
    }}
    plugins {{
        kernel-netlink {{
            set_proto_port_transport_sa = yes
            xfrm_acq_expires = 10
        }}
        stroke {{
            secrets_file = "{root}/ipsec.secrets"
        }}
        vici {{
            socket = "unix://{vici}"
        }}
    }}
}}
starter {{
    load_warning = no
}}
"""


def missing_packages() -> list[str]:
    return [package for path, package in PACKAGES.items() if not os.path.exists(path)]


class Daemons:
    """Supervises the IPsec daemons, which log to this process's stderr. ``run_dir`` is OVS's."""

    def __init__(self, run_dir: Path) -> None:
        self._run_dir, self._root, self._vici = run_dir, run_dir / DIRECTORY, run_dir / VICI_SOCKET
        self._environment = {
            **os.environ,
            "STRONGSWAN_CONF": str(self._root / "strongswan.conf"),
            "IPSEC_ROOT": str(self._root),
            "OVS_RUNDIR": str(run_dir),
            "PYTHONPATH": "/usr/lib/python3/dist-packages",  # the package ovs of the monitor's own version
        }

    async def run(self) -> None:
        """Run the daemons, restarting them with backoff, until cancelled."""
        backoff = Backoff(initial=0.1, maximum=10.0, reset_after=10.0)
        while True:
            try:
                logger.warning("%s exited; restarting the IPsec daemons", await self._run_once())
            except OSError as error:
                logger.error("IPsec's daemons cannot be started: %s", error)
            await backoff.wait()

    async def _run_once(self) -> str:
        """Start the daemons, and return the name of the first that exits."""
        await self._end_charon()  # of a predecessor that was killed
        self._write_files()
        children = []
        try:
            starter = await self._spawn(STARTER, "--nofork", "--conf", str(self._root / "ipsec.conf"))
            children.append(starter)
            deadline = time.monotonic() + PATIENCE
            while not (charon := self._charon()):
                if starter.returncode is not None or time.monotonic() > deadline:
                    raise OSError(f"charon has not opened {self._vici}; it needs NET_ADMIN, and UDP port 500")
                await asyncio.sleep(0.05)
            monitor = await self._spawn(
                "/usr/bin/python3", MONITOR, f"unix:{self._run_dir / 'db.sock'}", "--ike-daemon=strongswan",
                "--no-restart-ike-daemon", f"--root-prefix={self._root}", "-vsyslog:off", "-vconsole:info",
                f"--pidfile={self._run_dir / 'ovs-monitor-ipsec.pid'}", IPSEC_STARTER_PID=str(starter.pid),
            )  # fmt: skip
            children.append(monitor)
            logger.info("strongSwan and ovs-monitor-ipsec run in %s", self._root)
            return await _first_to_exit(
                {"starter": starter.pid, "charon": charon, "ovs-monitor-ipsec": monitor.pid}
            )
        finally:
            for child in children:
                with contextlib.suppress(ProcessLookupError):
                    child.kill()
                await child.wait()
            await self._end_charon()

    def _write_files(self) -> None:
        for name in ("etc", "next", "usr/sbin"):
            (self._root / name).mkdir(parents=True, exist_ok=True)
        self._root.chmod(0o700)
        configuration = STRONGSWAN_CONF.format(root=self._root, vici=self._vici)
        for name, text in (("strongswan.conf", configuration), ("ipsec.conf", ""), ("ipsec.secrets", "")):
            replace_file(self._root / name, text.encode(), 0o600)
        # A link, because /run may be mounted noexec.
        command = self._root / "usr/sbin/ipsec"
        command.unlink(missing_ok=True)
        command.symlink_to(COMMAND)
        for path in (*map(Path, PID_FILES), *self._run_dir.glob("ovs-monitor-ipsec.*.ctl")):
            path.unlink(missing_ok=True)

    async def _spawn(self, *argv: str, **environment: str) -> asyncio.subprocess.Process:
        return await asyncio.create_subprocess_exec(
            "setpriv", "--pdeathsig=KILL", *argv, env=self._environment | environment, start_new_session=True
        )

    def _charon(self) -> int:
        """Return the PID that listens on the VICI socket, or 0."""
        with socket.socket(socket.AF_UNIX) as probe:
            probe.setblocking(False)
            if probe.connect_ex(str(self._vici)):
                return 0
            return int(struct.unpack("3i", probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0])

    async def _end_charon(self) -> None:
        if pid := self._charon():
            with contextlib.suppress(ProcessLookupError, ChildProcessError):
                os.kill(pid, signal.SIGKILL)
                await _first_to_exit({"charon": pid})
                os.waitpid(pid, os.WNOHANG)  # noqa: ASYNC222 - a container's first process inherits orphans


async def _first_to_exit(pids: dict[str, int]) -> str:
    """Wait for one of the processes to exit and return its name. Raises ProcessLookupError if one is gone."""
    loop, ended = asyncio.get_running_loop(), asyncio.Queue[str]()
    with contextlib.ExitStack() as stack:
        for name, pid in pids.items():
            descriptor = syscalls.pidfd_open(pid)
            stack.callback(os.close, descriptor)
            loop.add_reader(descriptor, ended.put_nowait, name)
            stack.callback(loop.remove_reader, descriptor)
        return await ended.get()


@click.command("start_ovs_ipsec", context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--run-dir", default="/var/run/openvswitch", show_default=True, help="that of Open vSwitch")
def command(run_dir: str) -> int:
    """Run strongSwan and ovs-monitor-ipsec until SIGTERM, in a container with a /var/run of its own."""
    log.setup()
    daemons = Daemons(Path(run_dir).absolute())

    async def serve(supervisor: Supervisor) -> None:
        if missing := missing_packages():
            raise ConfigurationError(f"IPsec cannot be started: the image needs {', '.join(missing)}")
        supervisor.start("ipsec", daemons.run)

    return process.run("start_ovs_ipsec", serve)


def main() -> None:
    sys.exit(command(standalone_mode=False) or 0)


if __name__ == "__main__":
    main()
