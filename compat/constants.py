"""Released constants that the project no longer uses. Rows in `compat.renames` give them their old names."""

TABLE_BATCH_SIZE = 25
ANNOUNCEMENT_COUNT = 3
ANNOUNCEMENT_INTERVAL = 0.3
POD_LIST_TIMEOUT = 5.0
PRUNE_TIMEOUT = 60.0
NODE_TIMEOUT = 60.0
SERVICE_BITS = {4: 20, 6: 64}
GC_THRESHOLDS = (10000, 10, 10)
API_START_TIMEOUT = 30.0
API_START_TRIES = 4
PolicyKey = tuple[str, str]
