"""The lab's simulated nodes. Every Pod process imports this file, so it must have no imports."""
