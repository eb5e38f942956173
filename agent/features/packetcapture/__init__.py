"""PacketCapture: record a Pod's packets in a pcapng file. README.md has the design."""
