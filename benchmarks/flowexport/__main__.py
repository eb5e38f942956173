"""Flow export: a node's polls, the aggregator, its sinks, and queries of its store. One table each."""

from __future__ import annotations

from benchmarks import common
from benchmarks.flowexport import aggregator, node, store

PARTS = [node, aggregator, store]


def main() -> None:
    rows = [row for part in PARTS for row in part.ROWS]
    arguments = common.parser(__doc__, rows).parse_args()
    chosen, progress, everything = common.chosen(rows, arguments.only), common.Progress(), []
    for part in PARTS:
        measured = []
        for row in part.ROWS:
            if row in chosen:
                progress(row)
                measured.append({part.COLUMNS[0]: row, **part.measure(row, progress)})
        if measured:
            common.print_table(f"{part.TITLE} ({common.conditions()})", part.COLUMNS, measured)
        everything += measured
    common.write_json(everything, arguments)


if __name__ == "__main__":
    main()
