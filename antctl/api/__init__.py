"""Send requests to the Kubernetes API, the controller and the agents."""
