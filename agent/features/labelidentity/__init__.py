"""Label identities in the packets that local Pods send to other clusters."""
