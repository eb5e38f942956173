"""The controller's part of Traceflow: allocate data plane tags, and start and finish traces.

Traceflows ──watch──▶ assignment ──▶ tags          identify traced packets to agents
                          │    └───▶ outcome       interprets the Nodes' results
                          ▼
                 status: phase, dataplaneTag, reason ──watch──▶ agents, which add observations
"""
