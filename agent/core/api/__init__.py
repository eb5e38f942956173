"""The agent's HTTPS server. Features add paths to it through ``Feature.api_handlers``."""
