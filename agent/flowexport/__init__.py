"""Records of this node's connections for collectors (gate FlowExporter).

    kernel, or userspace + counters ─┐             ┌▶ destination ─▶ a collector
    denied ──────────────────────────┼▶ tracker ───┤
    http ────────────────────────────┘     ▲       └▶ destination ─▶ another one
                                        describing: pods, Services, rules, Egress

feature      its part in the agent's life
config       its section of antrea-agent.conf
exporter     joins the parts, and polls
connection   what is kept of a connection
backlog      when a collector is told of it
entries      the kernel's messages
places       what the cluster has at an address
clock        the time of day
flows        what the pipeline tells: which connections are allowed, which packets denied
history      what an address or a rule's id stood for when a connection began
targets      FlowExporterDestinations, and how a collector is reached
figures      metrics, and what is dropped
"""
