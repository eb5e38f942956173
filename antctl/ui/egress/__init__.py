"""External addresses: who has them, where they are, and where they have been."""
