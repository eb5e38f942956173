"""AntreaNodeConfigs, which the controller validates and agents apply."""
