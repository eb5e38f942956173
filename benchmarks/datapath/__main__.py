"""Measure the cost of a packet: ``python -m benchmarks.datapath`` (root, ``tools/setup --kernel``).

docs/performance-datapath.md explains the rows and columns.
"""

from __future__ import annotations

import itertools
import sys

from benchmarks import common, guest
from benchmarks.datapath import counts, scenarios, traffic
from benchmarks.datapath.network import PATHS

ROWS = [", ".join(parts) for parts in itertools.product(("kernel", "userspace"), scenarios.SCENARIOS, PATHS)]
COUNTS = (*counts.PER_PACKET, *counts.PER_CONNECTION, *counts.FIRST_CONNECTION)


def main() -> None:
    parser = common.parser("Throughput, round trips and new connections, compared with a Linux bridge.", ROWS)
    parser.add_argument("--repeat", type=int, default=5, help="turns, of which the median counts")
    arguments = parser.parse_args()
    if arguments.repeat < 1:
        parser.error("--repeat must be at least 1")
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
    others = ("baseline lookups/packet", "baseline entries/conn", "Pods started")
    common.finish("Counts, summed over both nodes", ("row", *COUNTS, *others), measured, arguments)


if __name__ == "__main__":
    main()
