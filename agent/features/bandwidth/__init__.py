"""The bandwidth annotations of Pods, on the userspace datapath."""
