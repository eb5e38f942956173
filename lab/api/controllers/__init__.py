"""Built-in controllers. Each observes the registry and writes through it."""
