"""Read policies and workloads from a repository's manifests, or from a cluster, into a `state.State`.

files ─▶ reader (sources, kustomize) ─▶ manifests ─▶ workloads ─▶ state ◀─ cluster
"""
