"""Report address ranges that overlap: pools, Pod CIDRs, Service ranges and the addresses of Nodes."""
