"""Check the health of single components: workloads, daemons, policies and the path MTU."""
