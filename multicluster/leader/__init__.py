"""The leader: tracks the members, and turns ResourceExports into ResourceImports."""
