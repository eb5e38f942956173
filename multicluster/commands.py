"""The antrea-mc-controller command. It handles SIGTERM before its slow imports (see runtime.sigterm)."""

from __future__ import annotations

from runtime import garbage, sigterm


def controller() -> None:
    sigterm.install_exit_handler()
    with garbage.loading():
        from multicluster.main import main

    garbage.configure_gc()
    main()
