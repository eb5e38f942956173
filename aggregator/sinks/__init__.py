"""Sinks that write flow records to ClickHouse, S3 or a log file, and code shared with the embedded store."""
