"""Work with the rules of other programs on the host: its firewall, and the Amazon VPC CNI plugin."""
