"""``antctl verify``: read expectations, select their connections in the exact model, and check them."""
