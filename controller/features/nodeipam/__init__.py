"""NodeIPAM: allocate Pod CIDRs to Nodes, in place of kube-controller-manager."""
