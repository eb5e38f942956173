# The leader's Namespace, permissions and webhooks.
apiVersion: v1
kind: Namespace
metadata: {name: $LEADER_NAMESPACE, labels: {pod-security.kubernetes.io/enforce: privileged}} # for hostNetwork
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-mc-controller-role, namespace: $LEADER_NAMESPACE, labels: {app: antrea}}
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
metadata: {name: antrea-mc-controller-rolebinding, namespace: $LEADER_NAMESPACE, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: antrea-mc-controller-role}
subjects: [{kind: ServiceAccount, name: antrea-mc-controller, namespace: $NAMESPACE}]
---
# For member tokens. The webhooks limit each member to its own objects.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-mc-member-cluster-role, namespace: $LEADER_NAMESPACE, labels: {app: antrea}}
rules:
  - {apiGroups: [multicluster.crd.antrea.io], resources: [memberclusterannounces, resourceexports], verbs: [get, list, watch, create, update, patch, delete]}
  - {apiGroups: [multicluster.crd.antrea.io], resources: [resourceimports], verbs: [get, list, watch]}
  # Report the result of replicating a policy.
  - {apiGroups: [multicluster.crd.antrea.io], resources: [resourceimports/status], verbs: [update, patch]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: $LEADER_NAMESPACE-antrea-mc-controller-webhook-role, labels: {app: antrea}}
rules:
  # Set the caBundle of the leader's webhooks.
  - {apiGroups: [admissionregistration.k8s.io], resources: [mutatingwebhookconfigurations, validatingwebhookconfigurations], verbs: [list, watch]}
  - {apiGroups: [admissionregistration.k8s.io], resources: [mutatingwebhookconfigurations], resourceNames: [$LEADER_NAMESPACE-antrea-mc-mutating-webhook-configuration], verbs: [patch]}
  - {apiGroups: [admissionregistration.k8s.io], resources: [validatingwebhookconfigurations], resourceNames: [$LEADER_NAMESPACE-antrea-mc-validating-webhook-configuration], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: $LEADER_NAMESPACE-antrea-mc-controller-webhook-rolebinding, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: $LEADER_NAMESPACE-antrea-mc-controller-webhook-role}
subjects: [{kind: ServiceAccount, name: antrea-mc-controller, namespace: $NAMESPACE}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: $LEADER_NAMESPACE-antrea-mc-mutating-webhook-configuration
  labels: {app: antrea, served-by: antrea-mc-controller, role: leader, served-in: $LEADER_NAMESPACE}
webhooks:
  - name: mresourceexport.kb.io
    clientConfig: {service: {name: antrea-mc-webhook-service, namespace: $NAMESPACE, path: /mutate-multicluster-crd-antrea-io-v1alpha1-resourceexport}}
    rules: [{operations: [CREATE, UPDATE], apiGroups: [multicluster.crd.antrea.io], apiVersions: [v1alpha1], resources: [resourceexports], scope: Namespaced}]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $LEADER_NAMESPACE}}
    admissionReviewVersions: [v1]
    failurePolicy: Fail
    sideEffects: None
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: $LEADER_NAMESPACE-antrea-mc-validating-webhook-configuration
  labels: {app: antrea, served-by: antrea-mc-controller, role: leader, served-in: $LEADER_NAMESPACE}
webhooks:
  - name: vclusterset.kb.io
    clientConfig: {service: {name: antrea-mc-webhook-service, namespace: $NAMESPACE, path: /validate-multicluster-crd-antrea-io-v1alpha2-clusterset}}
    rules: [{operations: [CREATE, UPDATE, DELETE], apiGroups: [multicluster.crd.antrea.io], apiVersions: [v1alpha2], resources: [clustersets], scope: Namespaced}]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $LEADER_NAMESPACE}}
    admissionReviewVersions: [v1]
    failurePolicy: Fail
    sideEffects: None
  - name: vmemberclusterannounce.kb.io
    clientConfig: {service: {name: antrea-mc-webhook-service, namespace: $NAMESPACE, path: /validate-multicluster-crd-antrea-io-v1alpha1-memberclusterannounce}}
    rules: [{operations: [CREATE, UPDATE, DELETE], apiGroups: [multicluster.crd.antrea.io], apiVersions: [v1alpha1], resources: [memberclusterannounces], scope: Namespaced}]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $LEADER_NAMESPACE}}
    admissionReviewVersions: [v1]
    failurePolicy: Fail
    sideEffects: None
  - name: vresourceexport.kb.io
    clientConfig: {service: {name: antrea-mc-webhook-service, namespace: $NAMESPACE, path: /validate-multicluster-crd-antrea-io-v1alpha1-resourceexport}}
    rules: [{operations: [CREATE, UPDATE, DELETE], apiGroups: [multicluster.crd.antrea.io], apiVersions: [v1alpha1], resources: [resourceexports], scope: Namespaced}]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $LEADER_NAMESPACE}}
    admissionReviewVersions: [v1]
    failurePolicy: Fail
    sideEffects: None
  - name: vresourceimport.kb.io
    clientConfig: {service: {name: antrea-mc-webhook-service, namespace: $NAMESPACE, path: /validate-multicluster-crd-antrea-io-v1alpha1-resourceimport}}
    rules: [{operations: [UPDATE], apiGroups: [multicluster.crd.antrea.io], apiVersions: [v1alpha1], resources: [resourceimports/status], scope: Namespaced}]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $LEADER_NAMESPACE}}
    admissionReviewVersions: [v1]
    failurePolicy: Fail
    sideEffects: None
