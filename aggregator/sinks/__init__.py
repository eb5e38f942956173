"""Where flow records are written: ClickHouse, S3 and a log, and what the store has in common with them."""
