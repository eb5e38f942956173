"""A single-machine cluster: an in-memory Kubernetes API and nodes made of network namespaces.

    cli, cli_probe, demo      commands
    handle                    the Python API for tests, benchmarks and commands
    supervisor/               the per-lab process that keeps all others running
    bootstrap, apply          initial cluster objects; applying manifests
    api/                      the Kubernetes API
    nodes/                    namespaces, links, Open vSwitch, simulated kubelet and container runtime
    probing/, matrix          connectivity tests with real packets
    directory, journal        state directory; record of created resources
    processes, teardown       process ownership; cleanup

Each resource is journaled before it is created, so ``antrea-lab down`` can remove it even after a crash. A
lab never touches resources that it did not create.
"""

import compat  # noqa: F401  # keeps the names of released versions importable
