# antrea-controller's admission webhooks. It sets the caBundle of each (label served-by). While no controller runs,
# writes of these kinds are rejected, except status updates. Requests for other API versions are converted to the
# version named here (matchPolicy Equivalent, the default).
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
  # An agent may claim a capture only if the Pod is on its Node. Later status updates need no controller.
  - name: packetcapturenodevalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/packetcapture}}
    rules:
      - operations: [UPDATE]
        apiGroups: [crd.antrea.io]
        apiVersions: [v1alpha1]
        resources: [packetcaptures/status]
        scope: Cluster
    matchConditions:
      - name: unclaimed
        expression: "!has(oldObject.status) || !has(oldObject.status.nodeName) || oldObject.status.nodeName == ''"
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
  # Rejects a misspelled value of the annotations that stage a policy or end its open connections. No other write is
  # sent here, and none fails while no controller runs.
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
          has(object.metadata.annotations) && (('policy.antrea.io/enforcement' in object.metadata.annotations
          && !(object.metadata.annotations['policy.antrea.io/enforcement'] in ['audit', 'enforce']))
          || ('policy.antrea.io/open-connections' in object.metadata.annotations
          && !(object.metadata.annotations['policy.antrea.io/open-connections'] in ['end', 'keep'])))
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
    failurePolicy: Ignore
  # Checks the size of a Kubernetes NetworkPolicy against namespaceLimits. Small policies are not sent here,
  # and no write fails while no controller runs.
  - name: sizevalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/networkpolicy}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [networking.k8s.io]
        apiVersions: [v1]
        resources: [networkpolicies]
        scope: Namespaced
    matchConditions:
      - name: large
        expression: >-
          has(object.spec.ingress) && (size(object.spec.ingress) > 10 || object.spec.ingress.exists(r,
          has(r.ports) && size(r.ports) > 10 || has(r.from) && (size(r.from) > 10
          || r.from.exists(p, has(p.ipBlock) && has(p.ipBlock.except) && size(p.ipBlock.except) > 3))))
          || has(object.spec.egress) && (size(object.spec.egress) > 10 || object.spec.egress.exists(r,
          has(r.ports) && size(r.ports) > 10 || has(r.to) && (size(r.to) > 10
          || r.to.exists(p, has(p.ipBlock) && has(p.ipBlock.except) && size(p.ipBlock.except) > 3))))
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 5
    failurePolicy: Ignore
  # Warns if the feature gate is disabled. It never rejects a write, even if the controller is down.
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
  # The same for the other kinds that are admitted while their feature gate is off, and for fields that have a gate.
  - name: featuregatevalidator.antrea.io
    clientConfig: {service: {name: antrea, namespace: kube-system, path: /validate/featuregate}}
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [crd.antrea.io]
        apiVersions: ["*"]
        resources:
          [bgppolicies, egresses, externalippools, flowexporterdestinations, nodelatencymonitors, packetcaptures, trafficcontrols]
        scope: Cluster
      - operations: [CREATE, UPDATE]
        apiGroups: [policy.networking.k8s.io]
        apiVersions: ["*"]
        resources: [adminnetworkpolicies, baselineadminnetworkpolicies]
        scope: Cluster
    matchConditions:
      - name: gated
        expression: >-
          object.kind == 'Egress' ? has(object.spec.bandwidth)
          : object.kind != 'ExternalIPPool' || has(object.spec.subnetInfo)
    admissionReviewVersions: [v1, v1beta1]
    sideEffects: None
    timeoutSeconds: 2
    failurePolicy: Ignore
