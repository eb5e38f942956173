"""The antrea-controller API: three API groups and a few non-resource paths."""
