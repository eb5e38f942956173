"""BGPPolicy: advertise Service, Egress and Pod addresses through BIRD. README.md has the design."""
