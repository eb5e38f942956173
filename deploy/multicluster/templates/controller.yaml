# The controller's Pod, settings and webhook certificate.
apiVersion: v1
kind: ServiceAccount
metadata: {name: antrea-mc-controller, namespace: $NAMESPACE, labels: {app: antrea}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-mc-controller-process, namespace: $NAMESPACE, labels: {app: antrea}}
rules:
  # Maintain the webhooks' certificate, and publish its CA.
  - {apiGroups: [""], resources: [secrets], resourceNames: [antrea-mc-controller-tls], verbs: [get, list, watch, update]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-mc-ca], verbs: [get, list, watch, patch]}
  - {apiGroups: [""], resources: [configmaps, secrets], verbs: [create]}
  # Only the Pod that holds the Lease writes.
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [antrea-mc-controller], verbs: [list, watch, patch]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: antrea-mc-controller-process, namespace: $NAMESPACE, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: antrea-mc-controller-process}
subjects: [{kind: ServiceAccount, name: antrea-mc-controller, namespace: $NAMESPACE}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: antrea-mc-controller-config, namespace: $NAMESPACE, labels: {app: antrea}}
data:
  # Read at startup. docs/tasks/multicluster.md describes the keys.
  controller_manager_config.yaml: |
    apiVersion: multicluster.crd.antrea.io/v1alpha1
    kind: MultiClusterConfig
    health: {healthProbeBindAddress: ":8080"}
    metrics: {bindAddress: "0"}
    webhook: {port: 9443}
    leaderElection: {leaseDuration: 3s}
    serviceCIDR: ""
    podCIDRs: []
    allowedPeerCIDRs: []
    gatewayIPPrecedence: private
    endpointIPType: ClusterIP
    enableStretchedNetworkPolicy: false
---
apiVersion: v1
kind: Service
metadata: {name: antrea-mc-webhook-service, namespace: $NAMESPACE, labels: {app: antrea}}
spec:
  selector: {app: antrea, component: antrea-mc-controller}
  ports: [{port: 443, protocol: TCP, targetPort: webhook-server}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: antrea-mc-controller
  namespace: $NAMESPACE
  labels: {app: antrea, component: antrea-mc-controller}
spec:
  replicas: 1
  # Stop the old Pod first. Unlike Recreate, this can be applied over upstream Antrea's Deployment.
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  selector: {matchLabels: {app: antrea, component: antrea-mc-controller}}
  template:
    metadata:
      labels: {app: antrea, component: antrea-mc-controller}
    spec:
      serviceAccountName: antrea-mc-controller
      hostNetwork: true # so that a replicated policy cannot isolate the controller that would remove it
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: [{key: node-role.kubernetes.io/control-plane, effect: NoSchedule}]
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: antrea-mc-controller
          image: antrea-py
          imagePullPolicy: IfNotPresent
          command: [antrea-mc-controller, $ROLE]
          args: [--config=/etc/antrea/controller_manager_config.yaml]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: LEADER_NAMESPACE, value: $LEADER_NAMESPACE} # a member ignores it
          ports:
            - {name: webhook-server, containerPort: 9443, protocol: TCP}
            - {name: health, containerPort: 8080, protocol: TCP}
          resources: {requests: {cpu: 100m, memory: 100Mi}}
          readinessProbe: {httpGet: {path: /readyz, port: health}, timeoutSeconds: 5, periodSeconds: 5}
          startupProbe: {httpGet: {path: /healthz, port: health}, timeoutSeconds: 10, periodSeconds: 2, failureThreshold: 300}
          livenessProbe: {httpGet: {path: /healthz, port: health}, timeoutSeconds: 5, periodSeconds: 20, failureThreshold: 5}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: antrea-mc-controller-config, mountPath: /etc/antrea, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: antrea-mc-controller-config, configMap: {name: antrea-mc-controller-config}}
        - {name: tmp, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
