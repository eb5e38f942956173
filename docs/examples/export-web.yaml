# Shares the Service web with all clusters of the ClusterSet.
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata:
  name: web
