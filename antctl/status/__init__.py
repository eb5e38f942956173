"""The state of a whole installation: the health of all components, and the record of a migration."""
