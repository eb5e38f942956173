"""The cost of a packet, compared with a Linux bridge. See docs/reference/performance-datapath.md."""
