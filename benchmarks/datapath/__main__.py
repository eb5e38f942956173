"""Measure the cost of a packet: ``python -m benchmarks.datapath`` (root, ``tools/setup --kernel``).

docs/reference/performance-datapath.md explains the rows and columns.
"""

from __future__ import annotations

import itertools
import sys

from benchmarks import common, guest
from benchmarks.datapath import counts, scenarios, traffic
from benchmarks.datapath.network import PATHS

ROWS = [", ".join(parts) for parts in itertools.product(("kernel", "userspace"), scenarios.SCENARIOS, PATHS)]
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


def main() -> None:
    parser = common.parser("Throughput, round trips and new connections, compared with a Linux bridge.", ROWS)
    parser.add_argument(
        "--repeat", type=common.count, default=5, help="turns, of which the median counts (default 5)"
    )
    arguments = parser.parse_args()
    rows, measured, notes = common.chosen(ROWS, arguments.only), [], []
    if reason := traffic.why_not():
        sys.exit(reason)
    if kernel := [row for row in rows if row.startswith("kernel")]:
        measured += guest.on_kernel_datapath(scenarios.measure, "kernel", kernel, arguments.repeat)
        notes.append(f"kernel datapath in {guest.kernel_name()}")
    if userspace := [row for row in rows if row not in kernel]:
        measured += scenarios.measure("userspace", userspace, arguments.repeat)
    for unit in scenarios.RATES:
        columns = ("row", unit, f"baseline {unit}", f"{unit} ratio", f"{unit} ratio range")
        common.print_table(", ".join((unit, *notes, common.conditions())), columns, measured)
        print()
    print(RATES_LEGEND)
    others = ("baseline lookups/packet", "baseline entries/conn", "Pods started")
    common.finish("Counts, summed over both nodes", ("row", *COUNTS, *others), measured, arguments)
    print(COUNTS_LEGEND)


if __name__ == "__main__":
    main()
