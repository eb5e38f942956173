"""The commands of a node's daemons. Each heeds SIGTERM before it imports what it runs: runtime/sigterm.py."""

from __future__ import annotations

import gc

from runtime import garbage, sigterm


def agent() -> None:
    sigterm.heed()
    gc.disable()  # imports leave next to no garbage, and looking for it would take a tenth of their time
    from agent import libraries

    libraries.load()
    from agent.main import main

    garbage.keep_collections_short()
    main()


def start_ovs() -> None:
    sigterm.heed()
    from agent.container.start_ovs import main

    main()


def start_ovs_ipsec() -> None:
    sigterm.heed()
    from agent.ipsec.daemons import main

    main()


def install_cni_chaining() -> None:
    sigterm.heed()
    from agent.container.install_cni_chaining import main

    main()
