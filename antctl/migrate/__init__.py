"""Replace a running cluster's network plugin with antrea-py, and put it back.

    detect ─▶ plan ─▶ save ─▶ install the controller ─▶ move and check each Node ─▶ remove the plugin

README.md has the design. All functions raise CommandError.
"""
