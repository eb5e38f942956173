"""Entry points of the Node daemons. Each handles SIGTERM before its slow imports (runtime/sigterm.py)."""

from __future__ import annotations

from runtime import garbage, sigterm


def agent() -> None:
    sigterm.install_exit_handler()
    with garbage.loading():
        from agent.main import main

    garbage.configure_gc()
    main()


def start_ovs() -> None:
    sigterm.install_exit_handler()
    from agent.container.start_ovs import main

    main()


def start_ovs_ipsec() -> None:
    sigterm.install_exit_handler()
    from agent.features.encryption.ipsec.daemons import main

    main()


def start_bird() -> None:
    sigterm.install_exit_handler()
    from agent.features.bgp.speaker import main

    main()


def start_suricata() -> None:
    sigterm.install_exit_handler()
    from agent.features.layer7.runner import main

    main()


def start_nft_owner() -> None:
    sigterm.install_exit_handler()
    from agent.host.nft_owner import main

    main()


def install_cni_chaining() -> None:
    sigterm.install_exit_handler()
    from agent.container.install_cni_chaining import main

    main()
