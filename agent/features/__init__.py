"""One package for each feature that ``agent.registry`` lists. A feature imports no other feature."""
