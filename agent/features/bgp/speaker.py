"""start_bird: run BIRD while the agent's configuration for it exists. This is the antrea-bgp container."""

from __future__ import annotations

import asyncio
import json
import logging
import socket
import subprocess
import sys
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

import click

from agent.features.bgp.bird import EGRESS_PREFIX, Bird, BirdError, find_program
from agent.net.wellknown import BIRD_CONFIG
from runtime import log, process
from runtime.backoff import Backoff
from runtime.errors import ConfigurationError
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

logger = log.get("agent.bgp.speaker")

POLL = 0.2  # seconds between checks of the file and the process
_ADDRESS_EVENTS = 0x10 | 0x100  # RTMGRP_IPV4_IFADDR and RTMGRP_IPV6_IFADDR


class Speaker:
    def __init__(self, program: str, bird: Bird) -> None:
        self._program = program
        self._bird = bird
        self._backoff = Backoff(0.1, 10)
        self._egress_check = ReconcileLoop(
            "bgp-egress-ips",
            self._check_egress_ips,
            expected=(BirdError,),
            backoff=Backoff(0.1, 2),
            resync=30,
            cooldown=0.1,
            log_level=logging.DEBUG,  # the agent reports an unreachable BIRD
        )

    async def run(self) -> None:
        """Start and restart BIRD until cancelled."""
        while True:
            recover = True  # peers may still have the routes of a previous process
            while not self._bird.config.exists():
                recover = False
                await asyncio.sleep(POLL)
            await self._run_bird(recover)
            await self._backoff.wait()

    async def _run_bird(self, recover: bool) -> None:
        bird = self._bird
        argv = [self._program, "-f", "-c", str(bird.config), "-s", str(bird.socket), *["-R"] * recover]
        child = await asyncio.create_subprocess_exec("setpriv", "--pdeathsig", "KILL", *argv)
        try:
            starting = True
            while child.returncode is None and bird.config.exists():
                await asyncio.sleep(POLL)
                starting = starting and not await self._has_started()
            if child.returncode is not None:
                logger.error("BIRD exited with status %d, restarting it", child.returncode)
        finally:
            # "down" withdraws all routes. After "graceful restart" or SIGKILL, peers keep them.
            command, timeout = ("graceful restart", 3) if bird.config.exists() else ("down", 20)
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout):
                    if child.returncode is None:
                        with suppress(BirdError):
                            await bird.command(command)
                    await child.wait()
            with suppress(ProcessLookupError):
                child.kill()
            await child.wait()

    async def _has_started(self) -> bool:
        """Return whether recovery is over. The query also wakes BIRD, which otherwise sends updates late."""
        try:
            status = await self._bird.command("show status")
        except BirdError:
            return False
        self._backoff.reset()
        self._egress_check.trigger_now()
        return not any("recovery in progress" in line for line in status)

    async def watch_addresses(self) -> None:
        """Advertise an Egress IP only while the host has it, even if the agent is down."""
        loop = asyncio.get_running_loop()
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as events:

            def on_event() -> None:
                with suppress(OSError):  # an overflow is a change too
                    events.recv(1, socket.MSG_DONTWAIT)
                self._egress_check.trigger_now()

            events.bind((0, _ADDRESS_EVENTS))
            loop.add_reader(events.fileno(), on_event)
            try:
                await self._egress_check.run()
            finally:
                loop.remove_reader(events.fileno())

    async def _check_egress_ips(self) -> None:
        if not self._bird.config.exists():
            return
        protocols = await self._bird.protocols()
        names = [name for name in protocols if name.startswith(EGRESS_PREFIX)]
        local = await asyncio.to_thread(_host_addresses) if names else set()
        for name in names:
            present = bytes.fromhex(name.removeprefix(EGRESS_PREFIX)) in local
            if present != protocols[name].up:
                await self._bird.command(f"{'enable' if present else 'disable'} {name}")


def _host_addresses() -> set[bytes]:
    links = json.loads(subprocess.check_output(["ip", "-json", "address"], timeout=30))
    return {ip_address(each["local"]).packed for link in links for each in link.get("addr_info", ())}


@click.command("start_bird", context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--run-dir", default="/var/run/antrea", show_default=True, help="the agent's run directory")
def main(run_dir: str) -> None:
    """Run BIRD for this Node's BGPPolicy until SIGTERM."""
    log.setup()
    bird = Bird(Path(run_dir).absolute() / BIRD_CONFIG)

    async def serve(supervisor: Supervisor) -> None:
        if (program := find_program()) is None:
            raise ConfigurationError("BIRD is not installed: the image needs Debian's bird2")
        speaker = Speaker(program, bird)
        supervisor.start("bird", speaker.run)
        supervisor.start("addresses", speaker.watch_addresses)

    sys.exit(process.run("start_bird", serve))


if __name__ == "__main__":
    main()
