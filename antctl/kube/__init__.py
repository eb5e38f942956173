"""Read, write and run Kubernetes objects, for the commands that install or check a cluster."""
