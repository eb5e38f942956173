"""Tunnels between nodes, inside of WireGuard (``trafficEncryptionMode: wireGuard``).

    pod ─▶ br-int ─▶ Geneve ─▶ a rule for its port ─▶ antrea-wg0 ─▶ eth0 ─▶ other nodes
                                       └▶ nftables: nowhere else

Flows and routes are those of any other node: everything that goes through a tunnel is encrypted, also what
leaves the cluster with an Egress IP of another node. Upstream takes pods' packets out of the tunnel instead,
and leaves those of Egress readable.

Each node publishes its key in an annotation. The kernel keeps the private one; it is on no disk.
"""
