"""Set up this Node for the Pod network, and connect it to its peers.

objects       decodes Node objects
knownnode     caches this Node's object on disk
abilities     the parts of the kernel that each setting needs
requirements  tests those, and the versions of OVS and nft
bootstrap     retries the setup until its prerequisites are met
prepare       creates the bridge, gateway and tunnel, and returns the NodeConfig
annotation    publishes this Node's transport addresses
controller    watches Nodes and reconciles the flows and routes to them
"""
