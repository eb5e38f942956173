"""An extension of upstream's NodeStatsSummary (Antrea v2.7) for reporting totals instead of increments.

An agent that sends totals names them in an annotation. A controller that keeps totals by node responds with
its own name in the same annotation.
"""

from typing import Final

TOTALS: Final = "antrea-py/totals"

# Seconds between an agent's reports of all its multicast groups, which come in summaries without TOTALS.
MULTICAST_PERIOD = 60.0
