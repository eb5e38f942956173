"""Leader election and report replication between controller replicas.

Each replica computes and serves policies independently. See controller/replicas/README.md.
"""
