{{- /* The objects of the kustomize manifests (generated/), changed as the values say. */}}
{{- $state := dict "top" . }}
{{- include "antrea.configuration" $state }}

{{- $objects := dict }}
{{- range $name, $wanted := $state.parts }}
  {{- if $wanted }}
    {{- range $.Files.Get (printf "generated/%s.yaml" $name) | fromYamlArray }}
      {{- if .target }}
        {{- include "antrea.patch" (dict "object" (get $objects .target) "patch" .) }}
      {{- else if not (and (hasPrefix "ValidatingAdmissionPolicy" .kind) (semverCompare "< 1.30.0-0" $.Capabilities.KubeVersion.Version)) }}
        {{- $_ := set $objects (list .kind .metadata.namespace .metadata.name | join "/") . }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- include "settings.write" (dict "state" $state "object" (get $objects "ConfigMap/kube-system/antrea-config")) }}

{{- $agentFiles := list (get $state.files "antrea-agent.conf") (get $state.files "antrea-cni.conflist") }}
{{- if and $state.sharedKey .Values.ipsec.psk }}
  {{- $metadata := dict "name" "antrea-ipsec" "namespace" "kube-system" "labels" (dict "app" "antrea") }}
  {{- $_ := set $objects "Secret" (dict "apiVersion" "v1" "kind" "Secret" "metadata" $metadata "data" (dict "psk" (b64enc .Values.ipsec.psk))) }}
  {{- $agentFiles = append $agentFiles .Values.ipsec.psk }}
{{- end }}

{{- $agent := get $objects "DaemonSet/kube-system/antrea-agent" }}
{{- include "antrea.daemon" (dict "top" . "object" $agent "files" $agentFiles) }}
{{- range list $agent (get $objects "DaemonSet/kube-system/antrea-ovs") (get $objects "DaemonSet/kube-system/antrea-bgp") (get $objects "DaemonSet/kube-system/antrea-nftables") (get $objects "DaemonSet/kube-system/antrea-suricata") | compact }}
  {{- include "antrea.workload" (dict "top" $ "object" . "values" $.Values.agent "image" $.Values.agentImage) }}
  {{- /* The others have their own update strategy, but must not roll where agents do not. */}}
  {{- if or (eq .metadata.name "antrea-agent") (eq $.Values.agent.updateStrategy.type "OnDelete") }}
    {{- $_ := set .spec "updateStrategy" $.Values.agent.updateStrategy }}
  {{- end }}
{{- end }}
{{- $agentFile := first $agentFiles }}
{{- if eq (toString $agentFile.ovsAcceleration) "afxdp" }}
  {{- $ovs := first (get $objects "DaemonSet/kube-system/antrea-ovs").spec.template.spec.containers }}
  {{- if eq (dig "requests" "memory" "" $ovs.resources | toString) "128Mi" }}
    {{- $memory := printf "%dMi" (add 128 (mul 84 (add 1 (dig "afxdpMaxPods" 4 $agentFile)))) }}
    {{- $_ := set $ovs "resources" (mergeOverwrite (deepCopy $ovs.resources) (dict "requests" (dict "memory" $memory))) }}
  {{- end }}
{{- end }}
{{- include "antrea.host" (dict "top" . "pod" $agent.spec.template.spec) }}

{{- $controller := get $objects "Deployment/kube-system/antrea-controller" }}
{{- include "antrea.daemon" (dict "top" . "object" $controller "files" (list (get $state.files "antrea-controller.conf"))) }}
{{- $controllerPod := $controller.spec.template.spec }}
{{- $lastToleration := last $controllerPod.tolerations }}
{{- include "antrea.workload" (dict "top" . "object" $controller "values" .Values.controller "image" .Values.controllerImage) }}
{{- /* The values replace the tolerations, but NodeIPAM needs the one that it has added. */}}
{{- if get $state.parts "node-ipam" }}
  {{- $_ := set $controllerPod "tolerations" (append ($controllerPod.tolerations | default list) $lastToleration | uniq) }}
{{- end }}
{{- $_ := set $controller.spec "replicas" .Values.controller.replicas }}
{{- with .Values.controller.apiNodePort }}
  {{- $service := (get $objects "Service/kube-system/antrea").spec }}
  {{- $_ := set $service "type" "NodePort" }}
  {{- $_ := set (first $service.ports) "nodePort" . }}
{{- end }}

{{- range $objects }}
  {{- /* Helm never upgrades what is in crds/. Here it does, and must not delete them with all policies. */}}
  {{- if eq .kind "CustomResourceDefinition" }}
    {{- $_ := merge .metadata (dict "annotations" (dict "helm.sh/resource-policy" "keep")) }}
  {{- end }}
---
{{ toYaml . }}
{{- end }}
