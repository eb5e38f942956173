"""The resources of the antrea-controller API, and the endpoint code that features share."""
