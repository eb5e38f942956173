"""The parts of ``antctl packetcapture``."""
