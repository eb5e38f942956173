"""What each rule of a policy has let through or stopped on this node (feature NetworkPolicyStats).

metric tables of br-int ─▶ sums, also on the disk ─┬▶ NodeStatsSummary ─▶ controller ─▶ stats.antrea.io
                                                   └▶ /networkpolicystats ─▶ antctl
"""
