"""Who reaches whom, and why."""
