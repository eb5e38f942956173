"""Report replication between controller replicas.

Each replica computes and serves policies independently. See controller/core/replicas/README.md.
"""
