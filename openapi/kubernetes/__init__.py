"""The protobuf field table of built-in Kubernetes kinds (fields.json) and its generator."""
