"""The flow-aggregator command. It handles SIGTERM before its slow imports (see runtime.sigterm)."""

from __future__ import annotations

from runtime import garbage, sigterm


def aggregator() -> None:
    sigterm.install_exit_handler()
    with garbage.loading():
        from aggregator.main import main

    garbage.configure_gc()
    main()
