"""Read policies and workloads from a repository's manifests, or from a cluster, into a `state.State`.

files ─▶ reader ─▶ manifests ─▶ workloads ─▶ state ◀─ cluster

The reader splits a `checkout` into `units`: plain `files`, and what `kustomize` and `helm` build. `deploying`
follows the `flux` and `argo` objects among them. Whatever cannot be read becomes one of the `unknowns`.
"""
