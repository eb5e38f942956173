"""Antrea kinds that this version stores but does not implement."""
