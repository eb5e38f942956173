"""``antctl check``: whether a cluster can run Antrea, and whether the installation works.

check_namespace  a temporary Namespace with test Pods
results          the output and the exit status
cluster          checks before the installation
installation     checks after it
"""
