"""Gives AF_XDP ports to the tunnels' uplink, and to the Pods that ask for one."""
