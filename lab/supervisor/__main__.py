"""python -m lab.supervisor LAB-DIRECTORY NODES: started by `antrea-lab up`, ended by `antrea-lab down`."""

from lab.launch import launch

if __name__ == "__main__":
    launch("lab.supervisor.process")
