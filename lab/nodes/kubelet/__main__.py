"""Run the simulated kubelet: ``python -m lab.nodes.kubelet CONFIG.json``."""

from lab.launch import launch

if __name__ == "__main__":
    launch("lab.nodes.kubelet.process")
