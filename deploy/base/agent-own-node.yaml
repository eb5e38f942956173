# Limits each write that the agents' roles permit to the Node in the agent's token, and to the fields that agents set.
# kube-apiserver evaluates this itself, so it holds while no controller runs. It needs Kubernetes 1.30; see
# docs/operations/node-identity.md for older versions.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: antrea-agent-own-node, labels: {app: antrea}}
spec:
  failurePolicy: Fail
  # Defaults are spelled out, because `kubectl apply` would otherwise report a change each time.
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      - {apiGroups: [""], apiVersions: ["*"], scope: "*", operations: [UPDATE], resources: [nodes/status, pods/status]}
      - {apiGroups: [crd.antrea.io], apiVersions: ["*"], scope: "*", operations: [CREATE, UPDATE], resources: [antreaagentinfos]}
      - {apiGroups: [crd.antrea.io], apiVersions: ["*"], scope: "*", operations: [UPDATE], resources: [egresses/status, traceflows/status, packetcaptures/status]}
      - {apiGroups: [crd.antrea.io], apiVersions: ["*"], scope: "*", operations: [CREATE, DELETE], resources: [traceflows]}
      - {apiGroups: [crd.antrea.io], apiVersions: ["*"], scope: "*", operations: [UPDATE], resources: [ippools/status]}
      - {apiGroups: [multicluster.crd.antrea.io], apiVersions: ["*"], scope: "*", operations: [UPDATE], resources: [gateways]}
      - {apiGroups: [events.k8s.io], apiVersions: ["*"], scope: "*", operations: [CREATE], resources: [events]}
      - {apiGroups: [certificates.k8s.io], apiVersions: ["*"], scope: "*", operations: [CREATE], resources: [certificatesigningrequests]}
  matchConditions:
    - name: agent
      expression: request.userInfo.username == 'system:serviceaccount:kube-system:antrea-agent'
    - name: token-names-a-node
      expression: has(request.userInfo.extra) && 'authentication.kubernetes.io/node-name' in request.userInfo.extra
  variables:
    - {name: node, expression: "request.userInfo.extra['authentication.kubernetes.io/node-name'][0]"}
    - {name: agent, expression: "'the agent of Node ' + variables.node"}
    - {name: resource, expression: request.resource.resource}
    - {name: new, expression: dyn(object)}
    - {name: old, expression: dyn(oldObject)}
    - {name: status, expression: "variables.new.?status.orValue({})"}
    - {name: oldStatus, expression: "variables.old.?status.orValue({})"}
    - {name: annotations, expression: "variables.new.metadata.?annotations.orValue({})"}
    - {name: oldAnnotations, expression: "variables.old.metadata.?annotations.orValue({})"}
    - name: changedAnnotations
      expression: >-
        variables.annotations.filter(key, variables.annotations[?key] != variables.oldAnnotations[?key]) +
        variables.oldAnnotations.filter(key, !(key in variables.annotations))
    # The other nodes' Traceflow results, before and after. An agent writes the whole list back, without empty
    # fields and without those that its version does not know.
    - name: otherResults
      expression: >-
        [variables.oldStatus, variables.status].map(status,
        status.?results.orValue([]).filter(result, result.?node.orValue('') != variables.node).map(result,
        [['node', 'role'].map(key, result[?key].orValue(''))] + result.?observations.orValue([]).map(step,
        ['component', 'componentInfo', 'action', 'pod', 'dstMAC', 'networkPolicy', 'networkPolicyRule', 'egress',
        'egressIP', 'egressNode', 'srcPodIP', 'translatedSrcIP', 'translatedDstIP', 'tunnelDstIP'
        ].map(key, step[?key].orValue('')))))
    - name: otherConditions
      expression: >-
        [variables.oldStatus, variables.status].map(status,
        status.?conditions.orValue([]).filter(condition, condition.?type.orValue('') != 'IPAssigned').map(condition,
        ['type', 'status', 'reason', 'message'].map(key, condition[?key].orValue(''))))
    - name: onlyAnnounces
      expression: >-
        [variables.oldStatus, variables.status].all(status,
        status.all(key, key == 'conditions' || variables.status[?key] == variables.oldStatus[?key])) &&
        variables.status.?conditions.orValue([]).filter(condition, condition.type != 'antrea.io/AddressesAnnounced') ==
        variables.oldStatus.?conditions.orValue([]).filter(condition, condition.type != 'antrea.io/AddressesAnnounced')
    # An Egress's [IP, Node] pairs, before and after: the one at the top of the status, and those in its assignments.
    - name: egressPair
      expression: "[variables.oldStatus, variables.status].map(status, ['egressIP', 'egressNode'].map(key, status[?key].orValue('')))"
    - name: assignments
      expression: >-
        [variables.oldStatus, variables.status].map(status,
        status.?assignments.orValue([]).map(entry, ['egressIP', 'egressNode'].map(key, entry[?key].orValue(''))))
  validations:
    - expression: "!(variables.resource in ['nodes', 'antreaagentinfos', 'gateways']) || request.name == variables.node"
      messageExpression: variables.agent + ' may not write the objects of another Node'
      reason: Forbidden
    - expression: variables.resource != 'antreaagentinfos' || variables.new.?nodeRef.?name.orValue('') in ['', variables.node]
      messageExpression: variables.agent + ' may not name another Node in nodeRef'
      reason: Forbidden
    - expression: variables.resource != 'pods' || variables.old.spec.?nodeName.orValue('') == variables.node
      messageExpression: variables.agent + ' may not write the Pods of another Node'
      reason: Forbidden
    # The status subresource also accepts labels and addresses, which decide what policies select.
    - expression: >-
        !(variables.resource in ['nodes', 'pods']) ||
        (variables.resource == 'pods' ? variables.onlyAnnounces : variables.status == variables.oldStatus) &&
        ['labels', 'finalizers', 'ownerReferences'].all(key, variables.new.metadata[?key] == variables.old.metadata[?key]) &&
        variables.changedAnnotations.all(key, variables.resource == 'pods' ?
        key in ['nodeportlocal.antrea.io', 'k8s.v1.cni.cncf.io/network-status'] :
        key.startsWith('node.antrea.io/') && !(key in ['node.antrea.io/max-egress-ips', 'node.antrea.io/bgp-router-id']))
      messageExpression: variables.agent + ' may change only the annotations that agents set, and the Pod condition antrea.io/AddressesAnnounced'
      reason: Forbidden
    - expression: >-
        variables.resource != 'gateways' ||
        ['gatewayIP', 'internalIP', 'serviceCIDR'].all(key, variables.new[?key] == variables.old[?key]) &&
        ['labels', 'finalizers', 'ownerReferences'].all(key, variables.new.metadata[?key] == variables.old.metadata[?key]) &&
        variables.changedAnnotations.all(key, key == 'multicluster.antrea.io/gateway-report')
      messageExpression: variables.agent + ' may change only the WireGuard key and the report of its Gateway'
      reason: Forbidden
    # Reservations of StatefulSets, and entries that upstream Antrea wrote, name no Node.
    - expression: >-
        variables.resource != 'ippools' ||
        variables.status.?ipAddresses.orValue([]).filter(entry, entry.?owner.?pod.?nodeName.orValue(variables.node) != variables.node) ==
        variables.oldStatus.?ipAddresses.orValue([]).filter(entry, entry.?owner.?pod.?nodeName.orValue(variables.node) != variables.node)
      messageExpression: variables.agent + ' may not change the IPPool allocations of another Node'
      reason: Forbidden
    # Any agent may clear an assignment: the last owner may be down. It may name another Node only by copying a pair.
    - expression: >-
        variables.resource != 'egresses' ||
        variables.assignments[1].all(pair, pair[1] in ['', variables.node] ||
        pair in variables.assignments[0] || pair == variables.egressPair[0]) &&
        (variables.egressPair[1][1] in ['', variables.node] || has(variables.old.spec.egressIPs) &&
        variables.assignments[1].filter(pair, pair[1] != '')[?0] == optional.of(variables.egressPair[1])) &&
        variables.otherConditions[0] == variables.otherConditions[1]
      messageExpression: variables.agent + ' may only assign an Egress to itself or mark it as unassigned'
      reason: Forbidden
    # Agents up to 0.2.0 leave the assignments unchanged.
    - expression: >-
        variables.resource != 'egresses' || variables.assignments[1].size() == 0 ||
        variables.assignments[1] == variables.assignments[0] ||
        variables.assignments[1].map(pair, pair[0]) == variables.old.spec.?egressIPs.orValue([]).filter(ip, ip != '')
      messageExpression: variables.agent + ' may write only one assignment for each of spec.egressIPs, in that order'
      reason: Forbidden
    - expression: variables.resource != 'egresses' || ['allocatedIPs', 'cloudRefusedIPs'].all(key, variables.status[?key] == variables.oldStatus[?key])
      messageExpression: variables.agent + ' may not change the allocatedIPs or cloudRefusedIPs of an Egress'
      reason: Forbidden
    - expression: >-
        variables.resource != 'traceflows' || request.operation != 'UPDATE' ||
        variables.otherResults[0].size() == variables.otherResults[1].size() &&
        variables.otherResults[0].all(result, result in variables.otherResults[1]) &&
        variables.otherResults[1].all(result, result in variables.otherResults[0])
      messageExpression: variables.agent + ' may not change the Traceflow results of another Node'
      reason: Forbidden
    - expression: >-
        variables.resource != 'traceflows' || request.operation != 'UPDATE' ||
        variables.oldStatus.?phase.orValue('') == 'Running' && variables.status.?startTime == variables.oldStatus.?startTime &&
        (variables.status.?phase.orValue('') == 'Failed' ?
        variables.status.?reason.orValue('').startsWith('Node: ' + variables.node + ',') :
        ['phase', 'dataplaneTag'].all(key, variables.status[?key] == variables.oldStatus[?key]))
      messageExpression: variables.agent + ' may only add results to a running Traceflow, or fail it in its own name'
      reason: Forbidden
    # For `antctl traceflow` in the agent's Pod. The controller's webhook checks that the traced Pod is on the Node.
    # A label would make it a team's LocalTraceflow.
    - expression: >-
        variables.resource != 'traceflows' || request.operation != 'CREATE' ||
        !has(variables.new.metadata.labels) && !has(variables.new.metadata.finalizers) &&
        variables.annotations[?'traceflow.antrea.io/created-on'].orValue(variables.node) == variables.node
      messageExpression: variables.agent + ' may not create a Traceflow for another Node, or with labels or finalizers'
      reason: Forbidden
    # Older versions of antctl do not set the annotation.
    - expression: >-
        variables.resource != 'traceflows' || request.operation != 'DELETE' ||
        variables.oldAnnotations[?'traceflow.antrea.io/created-on'].orValue(
        variables.oldStatus.?results[?0].?node.orValue('')) == variables.node
      messageExpression: variables.agent + ' may delete only the Traceflows that started on its Node'
      reason: Forbidden
    - expression: >-
        variables.resource != 'events' || variables.new.?reportingInstance.orValue('') == variables.node &&
        (variables.new.?regarding.?kind.orValue('') != 'Node' || variables.new.regarding.name == variables.node)
      messageExpression: variables.agent + ' may not report Events as or about another Node'
      reason: Forbidden
    # The controller's webhook checks the first write: the Pod must be on the Node.
    - expression: >-
        variables.resource != 'packetcaptures' || variables.status.?nodeName.orValue('') == variables.node &&
        variables.oldStatus.?nodeName.orValue('') in ['', variables.node]
      messageExpression: variables.agent + ' may report only on the PacketCaptures of its own Node'
      reason: Forbidden
    # The controller signs only for the Node in the token.
    - expression: variables.resource != 'certificatesigningrequests' || variables.new.spec.signerName == 'antrea.io/antrea-agent-ipsec-tunnel'
      messageExpression: variables.agent + ' may request only IPsec certificates'
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: antrea-agent-own-node, labels: {app: antrea}}
spec: {policyName: antrea-agent-own-node, validationActions: [Deny]}
