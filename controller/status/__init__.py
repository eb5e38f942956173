"""Track policy realization and write the status of custom resources.

- realization: the agents' reports
- outcomes: computes the status of tiered policies and groups
- clustersets, staging: additional policy conditions
- events: Events for realization failures
- writer: writes a status when it differs from the desired one
"""
