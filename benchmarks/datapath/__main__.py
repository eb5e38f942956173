"""Measure the cost of a packet: ``python -m benchmarks.datapath`` (root, ``tools/setup --kernel``).

docs/reference/performance-datapath.md explains the rows and columns.
"""

from __future__ import annotations

import itertools
import os
import sys
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

from benchmarks import common, guest
from benchmarks.datapath import acceleration, counts, scenarios, traffic
from benchmarks.datapath.network import PATHS
from tests.deploy import image
from tests.support.imageprograms import export_ovs

ROWS = [", ".join(parts) for parts in itertools.product(("kernel", "userspace"), scenarios.SCENARIOS, PATHS)]
ROWS += acceleration.ROWS
COUNTS = (*counts.PER_PACKET, *counts.PER_CONNECTION, *counts.FIRST_CONNECTION)
RATES_LEGEND = """\
Rates are medians of the turns. The baseline is a Linux bridge.
ratio: the median of each turn's rate / baseline, not the quotient of the medians.
ratio range: the lowest and the highest ratio of a single turn.
"""
COUNTS_LEGEND = """
lookups, commits, entries: conntrack lookups, conntrack commits in Open vSwitch, and conntrack entries.
upcalls: packets that match no cached flow (megaflow), so that ovs-vswitchd has to handle them.
/packet: for a packet of an established connection. /conn: for a new connection on a path that is in use.
first upcalls, first megaflows: for the first connection after the megaflow cache is emptied."""


@contextmanager
def _image_ovs() -> Iterator[None]:
    """Put the image's Open vSwitch first on the PATH, or the directory that OVS_PROGRAMS names."""
    original = os.environ["PATH"]
    with tempfile.TemporaryDirectory() as directory:
        if not (chosen := os.environ.get("OVS_PROGRAMS")):
            if reason := image.why_not():
                sys.exit(f"{reason}; or set OVS_PROGRAMS to a directory with Open vSwitch 3.5 or newer")
            image.keep_unpacked()
            export_ovs(image.UNPACKED, Path(directory))
        os.environ["PATH"] = os.pathsep.join((chosen or directory, original))
        try:
            yield
        finally:
            os.environ["PATH"] = original


def _print_rates(units: Iterable[str], notes: list[str], measured: list[common.Row], legend: str) -> None:
    for unit in units:
        columns = ("row", unit, f"baseline {unit}", f"{unit} ratio", f"{unit} ratio range")
        common.print_table(", ".join((unit, *notes, common.conditions())), columns, measured)
        print()
    print(legend)


def main() -> None:
    parser = common.parser("Throughput, round trips and new connections, compared with a Linux bridge.", ROWS)
    parser.add_argument(
        "--repeat", type=common.count, default=5, help="turns, of which the median counts (default 5)"
    )
    parser.add_argument(
        "--image-ovs",
        action="store_true",
        help="run the userspace rows with the image's Open vSwitch, as the accelerated rows always do",
    )
    arguments = parser.parse_args()
    rows, measured, notes = common.chosen(ROWS, arguments.only), [], []
    if reason := traffic.why_not():
        sys.exit(reason)
    if kernel := [row for row in rows if row.startswith("kernel")]:
        measured += guest.on_kernel_datapath(scenarios.measure, "kernel", kernel, arguments.repeat)
        notes.append(f"kernel datapath in {guest.kernel_name()}")
    if userspace := [row for row in rows if row.startswith("userspace")]:
        with _image_ovs() if arguments.image_ovs else nullcontext():
            measured += scenarios.measure("userspace", userspace, arguments.repeat)
    if measured:
        _print_rates(scenarios.RATES, notes, measured, RATES_LEGEND)
        others = ("baseline lookups/packet", "baseline entries/conn", "Pods started")
        common.print_table("Counts, summed over both nodes", ("row", *COUNTS, *others), measured)
        print(COUNTS_LEGEND)
    if chosen := [row for row in rows if row in acceleration.ROWS]:
        with _image_ovs():
            accelerated = acceleration.measure(chosen, arguments.repeat)
        _print_rates(acceleration.UNITS, [acceleration.conditions()], accelerated, acceleration.LEGEND)
        measured += accelerated
    common.write_json(measured, arguments)


if __name__ == "__main__":
    main()
