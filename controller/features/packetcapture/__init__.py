"""Admit PacketCaptures, relay their files from the agents, and serve LocalPacketCaptures."""
