"""Flow records, their wire formats, and queries over them."""
