"""Export records of this Node's connections to flow collectors (feature gate FlowExporter).

kernel, or userspace + counters ─┐             ┌▶ destination ─▶ a collector
denied ──────────────────────────┼▶ tracker ───┤
http ────────────────────────────┘     ▲       └▶ destination ─▶ another one
                                    describing: Pods, Services, rules, Egress

feature      lifecycle hooks
exporter     connects the components and polls conntrack
connection   per-connection state
backlog      schedules each collector's records
checkpoint   each collector's progress, for the next agent
entries      parses conntrack netlink messages
lookups      finds the kernel's entries for a connection's NAT
refusals     the entries that the kernel deletes when a reset answers their SYN
places       classifies IPs
clock        converts monotonic time to wall-clock time
flows        OpenFlow flows that identify allowed connections and denied packets
history      past owners of IPs and rule IDs
dns_copies   copies and reads the DNS responses to Pods
domain_names the names that each Pod has resolved
targets      FlowExporterDestinations and collector connections
metrics      metrics and loss counters
"""

CHECKPOINTS = "flow-export"  # in the run directory, with a file for each destination
