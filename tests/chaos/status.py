"""Check that antctl status fails during a lasting outage, and passes after each recovery."""

from __future__ import annotations

import asyncio
import json
import time
from contextlib import ExitStack
from functools import partial

from lab.errors import LabError
from lab.handle import Lab
from lab.shell import run
from tests.chaos import faults
from tests.chaos.cluster import Cluster
from tests.chaos.recovery import require
from tests.chaos.report import Report
from tests.chaos.schedule import Fault
from tests.support.lab import command
from tests.support.patience import stretched

# Each fault, the line of antctl status that must name its node, and the seconds that this may take.
LASTING_OUTAGES = (
    (Fault("cut-underlay", "node-2"), "Connectivity", 120),
    (Fault("ovs-gone", "node-3"), "Agents", 60),
    (Fault("freeze", "node-2/ovs-vswitchd"), "Agents", 90),
    (Fault("stop", "node-3/antrea-agent"), "Agents", 200),
)


async def _problems(lab: Lab) -> dict[str, str]:
    """Return the problems of each failing line."""
    words = [command("antctl"), "status", "--output=json", f"--kubeconfig={lab.kubeconfig}"]
    code, output, errors = await run(words, timeout=stretched(120), check=False)
    if not output:
        raise LabError(f"antctl status printed no report: {errors.decode()}")
    found = {
        line["name"]: " ".join(f"{each['subject']}: {each['reason']}" for each in line["problems"])
        for line in json.loads(output)["components"]
        if line["problems"]
    }
    if bool(code) != bool(found):
        raise LabError(f"antctl status exits with {code} and reports {found}")
    return found


async def passes(lab: Lab) -> bool:
    if found := await _problems(lab):
        raise LabError(f"antctl status reports {found}")
    return True


async def check_lasting_outages(cluster: Cluster, report: Report) -> None:
    for fault, line, limit in LASTING_OUTAGES:
        report.episode = f"lasting outage {fault}"
        report.log(report.episode)
        repairs, began = ExitStack(), time.monotonic()
        try:
            await asyncio.to_thread(faults.inject, cluster, fault, repairs, lambda: None)
            await _wait_for_problem(cluster.lab, line, fault.host, stretched(limit))
            report.log(f"  antctl status names it after {time.monotonic() - began:.0f} s")
        except LabError as error:
            report.add_violation(str(error))
        finally:
            await asyncio.to_thread(repairs.close)
        await require("antctl status to pass", partial(passes, cluster.lab))


async def _wait_for_problem(lab: Lab, line: str, node: str, seconds: float) -> None:
    deadline = time.monotonic() + seconds
    while node not in (found := await _problems(lab)).get(line, ""):
        if time.monotonic() > deadline:
            raise LabError(
                f"the line {line} of antctl status does not name {node} after {seconds:.0f} s: {found}"
            )
        await asyncio.sleep(3)
