"""TrafficControl: mirror or redirect Pods' traffic to a device or tunnel. README.md has the design."""
