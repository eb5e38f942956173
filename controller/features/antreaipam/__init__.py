"""IPPools: validation, reservations for StatefulSets, usage and leaks. Agents allocate the addresses."""
