"""Custom resources: structural schemas, printer columns and the kinds that CRDs define."""
