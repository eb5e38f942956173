"""The CNI plugin, and the server in the agent that attaches Pods to the bridge."""
