"""The antrea-controller entry point. Installs the SIGTERM handler before the slow imports."""

from __future__ import annotations

from runtime import garbage, sigterm


def controller() -> None:
    sigterm.install_exit_handler()
    with garbage.loading():
        from controller.main import main

    garbage.configure_gc()
    main()
