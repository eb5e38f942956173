"""HTTP requests in flow records (gate L7FlowExporter).

mirror     which pods are annotated, and the flows that copy their packets
listener   a Suricata that reads the copies; not that of layer 7 rules, which export must never hold up
requests   its events, as records have them
"""

PORT, PEER, OFPORT = "antrea-l7-tap2", "antrea-l7-copy", 32792
LINKS = ((PORT, PEER, OFPORT),)
DIRECTORY = "suricata-export"  # in the agent's run directory
