"""Export how full the conntrack and neighbor tables are, and report those that are nearly full."""
