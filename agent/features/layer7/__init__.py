"""Enforce layer 7 rules by passing their connections through Suricata (feature gate L7NetworkPolicy).

    feature      lifecycle hooks
    inspection   tracks the rules and assigns each a VLAN ID
    flows        redirects connections to Suricata and back
    engine       keeps Suricata running with a tenant for each rule
    runner       the antrea-suricata Pod, in which Suricata outlives the agent
    remote       starts or adopts that Pod's Suricata

``agent.core.suricata`` runs the process and translates rules for it.
"""
