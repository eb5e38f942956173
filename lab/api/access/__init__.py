"""Authentication and authorization: RBAC evaluation, bootstrap roles and tokens."""
