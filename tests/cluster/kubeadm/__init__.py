"""A cluster that the real kubeadm creates, on Nodes that are Linux namespaces."""
