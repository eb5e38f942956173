"""Repair the bridge, its gateway and tunnel ports, and the ports and veth pairs of Pods."""
