"""Flow export from end to end. Each part has TITLE, COLUMNS, ROWS and ``measure(row, progress)``."""
