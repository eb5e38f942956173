"""Run and configure Suricata, which layer 7 policies and HTTP flow export both use.

process      the Suricata process and its command socket
settings     its configuration, and the limit on its log
links        the two veth pairs between the bridge and Suricata
signatures   policy rules in Suricata's rule language
patterns     users' hosts and paths in the form that signatures and scripts read
selftest     the image build's check that Suricata enforces a rule
lua/         the scripts that check HTTP inside Suricata, starting at inspect.lua
"""

# The ports of the bridge, to Suricata and from it (Antrea v2.7), and Suricata's ends of them.
TARGET, RETURN = "antrea-l7-tap0", "antrea-l7-tap1"
INLET, OUTLET = "antrea-l7-in", "antrea-l7-out"
TARGET_OFPORT, RETURN_OFPORT = 32790, 32791
