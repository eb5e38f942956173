"""Remove the startup taint from Nodes whose new Pods get their policies."""
