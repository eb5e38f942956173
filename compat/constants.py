"""Released constants that the project no longer uses. Rows in `compat.renames` give them their old names."""

TABLE_BATCH_SIZE = 25
