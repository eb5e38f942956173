"""Egress and ServiceExternalIP: assign external IPs to Nodes, and SNAT Pod traffic to Egress IPs."""
