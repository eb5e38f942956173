"""API discovery (/api and /apis) in JSON, YAML and protobuf, and the registry of served resources."""
