"""flow-aggregator: collects the agents' flow records, joins the two halves of each, and hands them on."""

import os

os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
