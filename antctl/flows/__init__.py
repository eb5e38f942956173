"""``antctl flows``: query and print recorded flows, and suggest policies that allow them."""
