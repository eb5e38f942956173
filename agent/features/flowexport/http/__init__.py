"""Add HTTP requests to flow records (feature gate L7FlowExporter).

mirror     mirrors the packets of annotated Pods
listener   runs a separate Suricata on the copies, so that export never delays layer 7 policies
requests   converts Suricata's events into record fields
"""

PORT, PEER, OFPORT = "antrea-l7-tap2", "antrea-l7-copy", 32792
LINKS = ((PORT, PEER, OFPORT),)
DIRECTORY = "suricata-export"  # in the agent's run directory
