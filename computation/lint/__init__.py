"""Find mistakes in policies, using the model of `computation.reachability`. Start at `checks.lint`."""
