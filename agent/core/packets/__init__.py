"""Handle packet-ins from OVS.

    policy           dispatches policy packet-ins to logging and rejection
    audit            formats audit log lines; audit_names and podnames add names to them
    auditfile        writes, rotates and compresses np.log
    reject           sends responses for Reject rules
    services         rejects packets to Services without endpoints
    dns_interceptor  holds DNS responses until FQDN rules are realized
    liveness         lets DNS responses bypass an absent agent
    resolver         queries the names in FQDN rules
    fragments        opens connections for fragmented datagrams
    handling         connects these components

Packets come from Pods and are untrusted, including their length fields.
"""
