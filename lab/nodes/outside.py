"""A host outside the cluster that replies over TCP and UDP with the client's source IP.

python -S -m lab.nodes.outside
"""

from __future__ import annotations

from lab.nodes.responder import Port, Responder

PORTS: list[Port] = [("TCP", 80), ("UDP", 80)]

if __name__ == "__main__":
    Responder(None, PORTS, alone=False).run()
