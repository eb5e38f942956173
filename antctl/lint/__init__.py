"""``antctl lint``: locate, silence and print the findings of `computation.lint`."""
