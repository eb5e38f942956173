# What antrea-controller checks and fills in before a write is stored. It puts its CA into each webhook as
# caBundle (label served-by). While no controller runs, writes of these kinds are refused; status is not
# concerned. A request in another version of a kind arrives converted to the version named here (matchPolicy
# Equivalent, the default).
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: crdmutator.antrea.io
  labels: {app: antrea, served-by: antrea-controller}
webhooks:
  - name: acnpmutator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /mutate/acnp}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1beta1]
        resources: [clusternetworkpolicies]
        scope: Cluster
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
  - name: annpmutator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /mutate/annp}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1beta1]
        resources: [networkpolicies]
        scope: Namespaced
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: crdvalidator.antrea.io
  labels: {app: antrea, served-by: antrea-controller}
webhooks:
  - name: tiervalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/tier}}
    rules:
      - operations: [CREATE, UPDATE, DELETE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1beta1]
        resources: [tiers]
        scope: Cluster
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
  - name: acnpvalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/acnp}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1beta1]
        resources: [clusternetworkpolicies]
        scope: Cluster
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
  - name: annpvalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/annp}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1beta1]
        resources: [networkpolicies]
        scope: Namespaced
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
  - name: clustergroupvalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/clustergroup}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1beta1]
        resources: [clustergroups]
        scope: Cluster
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
  - name: groupvalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/group}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1beta1]
        resources: [groups]
        scope: Namespaced
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
  - name: externalippoolvalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/externalippool}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1beta1]
        resources: [externalippools]
        scope: Cluster
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
  - name: egressvalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/egress}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1beta1]
        resources: [egresses]
        scope: Cluster
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
  - name: ippoolvalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/ippool}}
    rules:
      - operations: [CREATE, UPDATE, DELETE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1beta1]
        resources: [ippools]
        scope: Cluster
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
  - name: supportbundlecollectionvalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/supportbundlecollection}}
    rules:
      - operations: [CREATE, UPDATE, DELETE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1alpha1]
        resources: [supportbundlecollections]
        scope: Cluster
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
  - name: packetcapturevalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/packetcapture}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1alpha1]
        resources: [packetcaptures]
        scope: Cluster
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
  - name: traceflowvalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/traceflow}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1beta1]
        resources: [traceflows]
        scope: Cluster
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
  - name: cnpvalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/cnp}}
    rules:
      - operations: [CREATE]
        apiGroups: [policy.networking.k8s.io]
        apiVersions: [v1alpha2]
        resources: [clusternetworkpolicies]
        scope: Cluster
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
  - name: antreanodeconfigvalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/antreanodeconfig}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1alpha1]
        resources: [antreanodeconfigs]
        scope: Cluster
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
  # Refuses a misspelt value of the annotation that stages a policy. No other write is sent here, and none
  # fails while no controller runs.
  - name: enforcementvalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/enforcement}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [networking.k8s.io, crd.antrea.io, policy.networking.k8s.io]
        apiVersions: ["*"]
        resources: [networkpolicies, clusternetworkpolicies, adminnetworkpolicies, baselineadminnetworkpolicies]
        scope: "*"
    matchConditions:
      - name: misspelt
        expression: >-
          has(object.metadata.annotations) && 'policy.antrea.io/enforcement' in object.metadata.annotations
          && !(object.metadata.annotations['policy.antrea.io/enforcement'] in ['audit', 'enforce'])
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
    failurePolicy: Ignore
  # Says so where the feature gate is off. It refuses none, and is not waited for.
  - name: externalnode.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/externalnode}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1alpha1]
        resources: [externalnodes]
        scope: Namespaced
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 2
    failurePolicy: Ignore
  # Says with each of them that nothing acts on it yet. It refuses none, and is not waited for.
  - name: storedonly.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/stored-only}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1alpha1, v1alpha2]
        resources: [bgppolicies, nodelatencymonitors, trafficcontrols]
        scope: "*"
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 2
    failurePolicy: Ignore
