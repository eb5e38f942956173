"""Limit each agent to its own node. docs/node-identity.md has the rules."""
