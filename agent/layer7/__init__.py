"""Layer 7 rules (gate L7NetworkPolicy): Suricata decides what the connections that they allow may carry.

feature      its part in the agent's life
inspection   which rules there are, each with a VLAN id
flows        the way of their connections to Suricata and back
links        the two veth pairs on that way
signatures   a rule in Suricata's language
patterns     users' hosts and paths as regular expressions
engine       keeps Suricata running with a tenant for each rule
suricata     the process and its command socket
settings     its configuration, and the bound on its log
"""

# The ports of the bridge, to Suricata and from it (Antrea v2.7), and Suricata's ends of them.
TARGET, RETURN = "antrea-l7-tap0", "antrea-l7-tap1"
INLET, OUTLET = "antrea-l7-in", "antrea-l7-out"
TARGET_OFPORT, RETURN_OFPORT = 32790, 32791
