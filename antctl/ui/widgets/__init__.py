"""The widgets that the UI's pages share."""
