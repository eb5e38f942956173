"""python -m lab.api --state-dir DIR …: the Kubernetes API of a lab as a process."""

from lab.launch import launch

if __name__ == "__main__":
    launch("lab.api.process")
