"""NodePortLocal: a pod that a Service selects is reachable at a port of its node (Antrea v2.7).

A load balancer outside of the cluster reads in the pod's annotation where that is, and sends to the pod
itself.

    Services with the annotation ─┐
    pods of this node ────────────┼▶ endpoints ─▶ ports ─▶ nftables ─▶ annotations of the pods
    addresses of this node ───────┘

objects      what is read of Services and pods
selection    which ports of which pods are wanted
ports        a port of the node for each, held by a socket
rules        what the node's packet filter is told
annotation   what a pod says of itself, read and written
announcer    writes it into the pods
controller   keeps all of it in step
feature      with the agent's settings; removes everything where the feature is off
"""
