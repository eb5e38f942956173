"""The UI that shows which Pods can connect to each other, and why."""
