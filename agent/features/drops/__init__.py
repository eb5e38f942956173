"""The metric of dropped packets by reason."""
