"""Enforce policies on one interface of a machine outside the cluster (``nodeType: externalNode``).

boot                  blocks the interface from the boot until the agent has started
prepare               creates the bridge
controller            watches the ExternalNode and updates its status
devices               finds the interface and creates the veth pairs to the bridge
redirect              redirects the interface's packets through the bridge
control_plane_bypass  exempts connections to the Kubernetes API and antrea-controller
flows                 forwarding and bypass flows
"""
