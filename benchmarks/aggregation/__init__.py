"""The benchmark of flow-aggregator as a process."""
