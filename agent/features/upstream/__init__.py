"""Support for a migration from upstream Antrea."""
