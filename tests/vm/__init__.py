"""The vm tier: stock Debian machines under QEMU as the Nodes of a cluster. See tests/README.md."""
