"""One package for each feature that ``controller.registry`` lists. A feature imports no other feature."""
