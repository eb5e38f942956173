# MicroK8s, after its Calico has been removed.
cni:
  hostBinPath: /var/snap/microk8s/current/opt/cni/bin
  hostConfPath: /var/snap/microk8s/current/args/cni-network
