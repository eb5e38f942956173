"""Migration between antrea-py and other Pod networks, on clusters with real kubelets."""
