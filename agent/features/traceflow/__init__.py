"""The agent's part of Traceflow: inject or capture a packet, and report what this Node does with it.

    Traceflow ──▶ injected or live packet ──▶ Open vSwitch ──▶ packet-in ──▶ observations ──▶ status

``request`` reads the spec, ``frames`` builds and parses packets, ``flows`` copies them to the agent,
``observations`` interprets the packet-ins, ``deciders`` names the policy, and ``controller`` connects these.
"""
