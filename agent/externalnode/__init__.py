"""The agent of a machine outside of the cluster (``nodeType: externalNode``): policies on one interface.

config       the section externalNode of antrea-agent.conf
prepare      the bridge, in place of a Node's bridge, gateway and tunnel
controller   follows the ExternalNode, and says in its status what has come of it
devices      finds the interface, and makes the links to the bridge
redirect     leads the interface's packets through the bridge
lifelines    where the Kubernetes API and antrea-controller are
flows        what the bridge does beside policies
"""
