"""Allocate IPs from ExternalIPPools to Egresses and LoadBalancer Services."""
