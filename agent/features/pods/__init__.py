"""Recover this Node's Pod interfaces and start the CNI server (``agent.core.cni``)."""
