"""ExternalNodes: machines outside of the cluster, which policies select by their ExternalEntities.

entities     an ExternalEntity for each, and the condition Valid
addresses    who else has an address
"""
