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
subjects: [{kind: ServiceAccount, name: antrea-mc-controller, namespace: $NAMESPACE}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-mc-member-controller-role, namespace: $NAMESPACE, labels: {app: antrea}}
rules:
  # Read the member token, whose name the ClusterSet chooses.
  - {apiGroups: [""], resources: [secrets], verbs: [get]}
  - {apiGroups: [multicluster.crd.antrea.io], resources: [clustersets], verbs: [list, watch]}
  - {apiGroups: [multicluster.crd.antrea.io], resources: [clustersets/status, clusterinfoimports/status], verbs: [update]}
  - {apiGroups: [multicluster.crd.antrea.io], resources: [gateways, clusterinfoimports], verbs: [list, watch, create, update, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: antrea-mc-member-controller-rolebinding, namespace: $NAMESPACE, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: antrea-mc-member-controller-role}
subjects: [{kind: ServiceAccount, name: antrea-mc-controller, namespace: $NAMESPACE}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: antrea-mc-validating-webhook-configuration
  labels: {app: antrea, served-by: antrea-mc-controller, role: member}
webhooks:
  - name: vclusterset.kb.io
    clientConfig: {service: {name: antrea-mc-webhook-service, namespace: $NAMESPACE, path: /validate-multicluster-crd-antrea-io-v1alpha2-clusterset}}
    rules: [{operations: [CREATE, UPDATE], apiGroups: [multicluster.crd.antrea.io], apiVersions: [v1alpha2], resources: [clustersets], scope: Namespaced}]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $NAMESPACE}}
    admissionReviewVersions: [v1]
    failurePolicy: Fail
    sideEffects: None
  - name: vgateway.kb.io
    clientConfig: {service: {name: antrea-mc-webhook-service, namespace: $NAMESPACE, path: /validate-multicluster-crd-antrea-io-v1alpha1-gateway}}
    rules: [{operations: [CREATE, UPDATE], apiGroups: [multicluster.crd.antrea.io], apiVersions: [v1alpha1], resources: [gateways], scope: Namespaced}]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $NAMESPACE}}
    admissionReviewVersions: [v1]
    failurePolicy: Fail
    sideEffects: None
