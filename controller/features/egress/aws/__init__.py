"""Assign Egress IPs to the EC2 network interfaces of their Nodes. See docs/tasks/egress-aws.md."""
