"""The agent's shared watches of Services and EndpointSlices.

AntreaProxy (``agent.features.proxy``) and external IPs (``agent.features.egress``) use them.
"""
