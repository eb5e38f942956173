"""The OVSDB client, which manages bridges and their ports."""
