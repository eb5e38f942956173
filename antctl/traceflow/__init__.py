"""Build the request of `antctl traceflow`, and print its result."""
