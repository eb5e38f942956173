# Written by `make generate`; do not edit. See ../templates.
# The leader's Namespace, permissions and webhooks.
apiVersion: v1
kind: Namespace
metadata: {name: antrea-multicluster, labels: {pod-security.kubernetes.io/enforce: privileged}} # for hostNetwork
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-mc-controller-role, namespace: antrea-multicluster, labels: {app: antrea}}
rules:
  # Find the cluster ID that a member's token is bound to.
  - {apiGroups: [""], resources: [serviceaccounts], verbs: [get, list]}
  # Remember which IDs label identities have had.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-mc-label-identities], verbs: [get, update]}
  - {apiGroups: [""], resources: [configmaps], verbs: [create]}
  - {apiGroups: [multicluster.crd.antrea.io], resources: [clustersets], verbs: [list, watch]}
  - {apiGroups: [multicluster.crd.antrea.io], resources: [clustersets/status, resourceexports/status, resourceimports/status], verbs: [update]}
  # Remove finalizers, and the objects of members that have left.
  - {apiGroups: [multicluster.crd.antrea.io], resources: [memberclusterannounces, resourceexports], verbs: [list, watch, update, delete]}
  - {apiGroups: [multicluster.crd.antrea.io], resources: [resourceimports], verbs: [list, watch, create, update, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: antrea-mc-controller-rolebinding, namespace: antrea-multicluster, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: antrea-mc-controller-role}
subjects: [{kind: ServiceAccount, name: antrea-mc-controller, namespace: kube-system}]
---
# For member tokens. The webhooks limit each member to its own objects.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-mc-member-cluster-role, namespace: antrea-multicluster, labels: {app: antrea}}
rules:
  - {apiGroups: [multicluster.crd.antrea.io], resources: [memberclusterannounces, resourceexports], verbs: [get, list, watch, create, update, patch, delete]}
  - {apiGroups: [multicluster.crd.antrea.io], resources: [resourceimports], verbs: [get, list, watch]}
  # Report the result of replicating a policy.
  - {apiGroups: [multicluster.crd.antrea.io], resources: [resourceimports/status], verbs: [update, patch]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-multicluster-antrea-mc-controller-webhook-role, labels: {app: antrea}}
rules:
  # Set the caBundle of the leader's webhooks.
  - {apiGroups: [admissionregistration.k8s.io], resources: [mutatingwebhookconfigurations, validatingwebhookconfigurations], verbs: [list, watch]}
  - {apiGroups: [admissionregistration.k8s.io], resources: [mutatingwebhookconfigurations], resourceNames: [antrea-multicluster-antrea-mc-mutating-webhook-configuration], verbs: [patch]}
  - {apiGroups: [admissionregistration.k8s.io], resources: [validatingwebhookconfigurations], resourceNames: [antrea-multicluster-antrea-mc-validating-webhook-configuration], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: antrea-multicluster-antrea-mc-controller-webhook-rolebinding, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: antrea-multicluster-antrea-mc-controller-webhook-role}
subjects: [{kind: ServiceAccount, name: antrea-mc-controller, namespace: kube-system}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: antrea-multicluster-antrea-mc-mutating-webhook-configuration
  labels: {app: antrea, served-by: antrea-mc-controller, role: leader, served-in: antrea-multicluster}
webhooks:
  - name: mresourceexport.kb.io
    clientConfig: {service: {name: antrea-mc-webhook-service, namespace: kube-system, path: /mutate-multicluster-crd-antrea-io-v1alpha1-resourceexport}}
    rules: [{operations: [CREATE, UPDATE], apiGroups: [multicluster.crd.antrea.io], apiVersions: [v1alpha1], resources: [resourceexports], scope: Namespaced}]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: antrea-multicluster}}
    admissionReviewVersions: [v1]
    failurePolicy: Fail
    sideEffects: None
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: antrea-multicluster-antrea-mc-validating-webhook-configuration
  labels: {app: antrea, served-by: antrea-mc-controller, role: leader, served-in: antrea-multicluster}
webhooks:
  - name: vclusterset.kb.io
    clientConfig: {service: {name: antrea-mc-webhook-service, namespace: kube-system, path: /validate-multicluster-crd-antrea-io-v1alpha2-clusterset}}
    rules: [{operations: [CREATE, UPDATE, DELETE], apiGroups: [multicluster.crd.antrea.io], apiVersions: [v1alpha2], resources: [clustersets], scope: Namespaced}]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: antrea-multicluster}}
    admissionReviewVersions: [v1]
    failurePolicy: Fail
    sideEffects: None
  - name: vmemberclusterannounce.kb.io
    clientConfig: {service: {name: antrea-mc-webhook-service, namespace: kube-system, path: /validate-multicluster-crd-antrea-io-v1alpha1-memberclusterannounce}}
    rules: [{operations: [CREATE, UPDATE, DELETE], apiGroups: [multicluster.crd.antrea.io], apiVersions: [v1alpha1], resources: [memberclusterannounces], scope: Namespaced}]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: antrea-multicluster}}
    admissionReviewVersions: [v1]
    failurePolicy: Fail
    sideEffects: None
  - name: vresourceexport.kb.io
    clientConfig: {service: {name: antrea-mc-webhook-service, namespace: kube-system, path: /validate-multicluster-crd-antrea-io-v1alpha1-resourceexport}}
    rules: [{operations: [CREATE, UPDATE, DELETE], apiGroups: [multicluster.crd.antrea.io], apiVersions: [v1alpha1], resources: [resourceexports], scope: Namespaced}]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: antrea-multicluster}}
    admissionReviewVersions: [v1]
    failurePolicy: Fail
    sideEffects: None
  - name: vresourceimport.kb.io
    clientConfig: {service: {name: antrea-mc-webhook-service, namespace: kube-system, path: /validate-multicluster-crd-antrea-io-v1alpha1-resourceimport}}
    rules: [{operations: [UPDATE], apiGroups: [multicluster.crd.antrea.io], apiVersions: [v1alpha1], resources: [resourceimports/status], scope: Namespaced}]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: antrea-multicluster}}
    admissionReviewVersions: [v1]
    failurePolicy: Fail
    sideEffects: None
---
# A member's permissions and webhooks.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-mc-controller-role, labels: {app: antrea}}
rules:
  # Inputs for Gateways, label identities and the cluster's address ranges.
  - {apiGroups: [""], resources: [namespaces, nodes, pods], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [servicecidrs], resourceNames: [kubernetes], verbs: [get]}
  # Export and import Services.
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceexports], verbs: [list, watch]}
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceexports/status, serviceimports/status], verbs: [update]}
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceimports], verbs: [list, watch, create, update, delete]}
  - {apiGroups: [""], resources: [services], verbs: [list, watch, create, update, delete]}
  # The Endpoints that upstream Antrea has written for imported Services.
  - {apiGroups: [""], resources: [endpoints], verbs: [delete]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch, create, update, delete]}
  # Report IPPools that other members cannot reach.
  - {apiGroups: [crd.antrea.io], resources: [ippools], verbs: [list]}
  # Import policies and label identities.
  - {apiGroups: [crd.antrea.io], resources: [tiers], verbs: [list, watch]}
  - {apiGroups: [crd.antrea.io], resources: [clusternetworkpolicies], verbs: [list, watch, create, update, delete]}
  - {apiGroups: [multicluster.crd.antrea.io], resources: [labelidentities], verbs: [list, watch, create, update, delete]}
  # Set the caBundle of the member's webhooks.
  - {apiGroups: [admissionregistration.k8s.io], resources: [mutatingwebhookconfigurations, validatingwebhookconfigurations], verbs: [list, watch]}
  - {apiGroups: [admissionregistration.k8s.io], resources: [validatingwebhookconfigurations], resourceNames: [antrea-mc-validating-webhook-configuration], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: antrea-mc-controller-rolebinding, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: antrea-mc-controller-role}
subjects: [{kind: ServiceAccount, name: antrea-mc-controller, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-mc-member-controller-role, namespace: kube-system, labels: {app: antrea}}
rules:
  # Read the member token, whose name the ClusterSet chooses.
  - {apiGroups: [""], resources: [secrets], verbs: [get]}
  - {apiGroups: [multicluster.crd.antrea.io], resources: [clustersets], verbs: [list, watch]}
  - {apiGroups: [multicluster.crd.antrea.io], resources: [clustersets/status, clusterinfoimports/status], verbs: [update]}
  - {apiGroups: [multicluster.crd.antrea.io], resources: [gateways, clusterinfoimports], verbs: [list, watch, create, update, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: antrea-mc-member-controller-rolebinding, namespace: kube-system, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: antrea-mc-member-controller-role}
subjects: [{kind: ServiceAccount, name: antrea-mc-controller, namespace: kube-system}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: antrea-mc-validating-webhook-configuration
  labels: {app: antrea, served-by: antrea-mc-controller, role: member}
webhooks:
  - name: vclusterset.kb.io
    clientConfig: {service: {name: antrea-mc-webhook-service, namespace: kube-system, path: /validate-multicluster-crd-antrea-io-v1alpha2-clusterset}}
    rules: [{operations: [CREATE, UPDATE], apiGroups: [multicluster.crd.antrea.io], apiVersions: [v1alpha2], resources: [clustersets], scope: Namespaced}]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}
    admissionReviewVersions: [v1]
    failurePolicy: Fail
    sideEffects: None
  - name: vgateway.kb.io
    clientConfig: {service: {name: antrea-mc-webhook-service, namespace: kube-system, path: /validate-multicluster-crd-antrea-io-v1alpha1-gateway}}
    rules: [{operations: [CREATE, UPDATE], apiGroups: [multicluster.crd.antrea.io], apiVersions: [v1alpha1], resources: [gateways], scope: Namespaced}]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}
    admissionReviewVersions: [v1]
    failurePolicy: Fail
    sideEffects: None
---
# The controller's Pod, settings and webhook certificate.
apiVersion: v1
kind: ServiceAccount
metadata: {name: antrea-mc-controller, namespace: kube-system, labels: {app: antrea}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-mc-controller-process, namespace: kube-system, labels: {app: antrea}}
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
metadata: {name: antrea-mc-controller-process, namespace: kube-system, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: antrea-mc-controller-process}
subjects: [{kind: ServiceAccount, name: antrea-mc-controller, namespace: kube-system}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: antrea-mc-controller-config, namespace: kube-system, labels: {app: antrea}}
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
metadata: {name: antrea-mc-webhook-service, namespace: kube-system, labels: {app: antrea}}
spec:
  selector: {app: antrea, component: antrea-mc-controller}
  ports: [{port: 443, protocol: TCP, targetPort: webhook-server}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: antrea-mc-controller
  namespace: kube-system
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
          command: [antrea-mc-controller, both]
          args: [--config=/etc/antrea/controller_manager_config.yaml]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: LEADER_NAMESPACE, value: antrea-multicluster} # a member ignores it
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
