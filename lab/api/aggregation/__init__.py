"""API aggregation: APIServices, their availability and request proxying."""
