- op: add
  path: /spec/template/spec/containers/0/volumeMounts/-
  value: {name: host-pod-resources, mountPath: /var/lib/kubelet/pod-resources, readOnly: true}
- op: add
  path: /spec/template/spec/volumes/-
  value: {name: host-pod-resources, hostPath: {path: /var/lib/kubelet/pod-resources, type: DirectoryOrCreate}}
