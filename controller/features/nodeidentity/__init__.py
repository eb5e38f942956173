"""Limit each agent to its own node. docs/operations/node-identity.md has the rules."""
