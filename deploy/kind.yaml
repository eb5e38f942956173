# The cluster of `make kind`: two nodes and no CNI plugin.
apiVersion: kind.x-k8s.io/v1alpha4
kind: Cluster
networking:
  disableDefaultCNI: true
nodes:
  - role: control-plane
  - role: worker
