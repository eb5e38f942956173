"""A simulated kubelet: one process per node, in the node's network namespace.

It registers the Node, renews its Lease and watches its Pods. For each Pod it creates a network namespace,
calls the CNI plugin, starts a responder, probes readiness, reports status and handles graceful deletion. Pods
survive its restart, because sandbox records are on disk and the runtime owns the processes.
"""
