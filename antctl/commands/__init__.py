"""The flags and entry points of the commands that `antctl.cli.registry` lists."""
