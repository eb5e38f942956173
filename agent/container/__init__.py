"""The image's commands for the other containers of the agent's Pod, named as in Antrea's images.

install_cni                 init container: installs the CNI plugin and its configuration
install_cni_chaining        keeps the chained configuration in sync with the primary plugin's
start_ovs                   supervises ovsdb-server and ovs-vswitchd
container_liveness_probe    checks that both daemons respond
"""
