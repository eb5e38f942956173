"""NodePortLocal: expose each Pod that a Service selects at a port of its Node (Antrea v2.7).

An external load balancer reads the port from the Pod's annotation and sends traffic directly to it.

    annotated Services ─┐
    local Pods ─────────┼▶ endpoints ─▶ ports ─▶ nftables ─▶ Pod annotations
    Node IPs ───────────┘

    objects      decodes Services and Pods
    selection    selects the Pod ports to expose
    ports        allocates Node ports and reserves them with sockets
    rules        builds the nftables rules
    annotation   encodes and decodes the Pod annotation
    announcer    writes the annotation
    controller   the reconciler
    feature      lifecycle hooks, and cleanup when disabled
"""
