"""The lab's supervisor, which starts all other lab processes and restarts them when they exit."""
