"""What is known of the cluster, once for all tabs."""
