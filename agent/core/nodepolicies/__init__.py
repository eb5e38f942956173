"""Enforce Antrea-native policies that are applied to Nodes (feature gate NodeNetworkPolicy).

These rules filter the host's own traffic in one nftables table, not in OVS. ``ruleset`` renders the table,
``enforcement`` reconciles it, and ``saved`` keeps it across reboots. ``idle`` gets a reset to the idle ends
of the connections that it ends. ``gaps`` handles the times in which the table was missing.
"""
