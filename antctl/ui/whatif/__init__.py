"""The UI for previewing which connections a policy change opens and closes, and then applying it."""
