{{- /* Written by `make generate`; do not edit. */}}
{{- /* Renders `object`, with the name, Namespace and labels of `for`. `labels` are values that add to those. */}}
{{- define "monitoring.object" }}
  {{- $labels := dict "app" .for.app }}
  {{- range $key, $value := .labels }}
    {{- $_ := set $labels $key (include "antrea.text" $value) }}
  {{- end }}
  {{- $metadata := set (pick .for "name" "namespace") "labels" $labels }}
---
{{ merge .object (dict "metadata" $metadata) | toYaml }}
{{- end }}

{{- /*
A ServiceAccount that may only get /metrics, and its token in a Secret of the same name. The argument has
the keys name, namespace and app.
*/}}
{{- define "monitoring.reader" }}
  {{- $rbac := "rbac.authorization.k8s.io" }}
  {{- $annotations := dict "kubernetes.io/service-account.name" .name }}
  {{- $rule := dict "nonResourceURLs" (list "/metrics") "verbs" (list "get") }}
  {{- $role := dict "apiGroup" $rbac "kind" "ClusterRole" "name" .name }}
  {{- $account := dict "kind" "ServiceAccount" "name" .name "namespace" .namespace }}
  {{- range list
    (dict "apiVersion" "v1" "kind" "ServiceAccount" "automountServiceAccountToken" false)
    (dict "apiVersion" "v1" "kind" "Secret" "type" "kubernetes.io/service-account-token" "metadata" (dict "annotations" $annotations))
    (dict "apiVersion" (print $rbac "/v1") "kind" "ClusterRole" "rules" (list $rule))
    (dict "apiVersion" (print $rbac "/v1") "kind" "ClusterRoleBinding" "roleRef" $role "subjects" (list $account))
  }}
    {{- include "monitoring.object" (dict "object" . "for" (hasPrefix "Cluster" .kind | ternary (omit $ "namespace") $)) }}
  {{- end }}
{{- end }}

{{- /*
A PodMonitor. It must be in the Pods' Namespace, because it can refer only to Secrets and ConfigMaps of its own.

  name, namespace, app  of the PodMonitor; the Pods have the labels app=APP and component=NAME
  values                the section monitoring.podMonitor
  job, port             the label job, and the name of the container's port
  tls, reader           for HTTPS: the tlsConfig, and the name of a "monitoring.reader"
  perNode               true if a Node runs at most one of the Pods; the label instance is then the Node's name
*/}}
{{- define "monitoring.podMonitor" }}
  {{- $relabelings := list (dict "action" "replace" "targetLabel" "job" "replacement" .job) }}
  {{- range .perNode | default false | ternary (list "node" "instance") (list "node") }}
    {{- $relabelings = append $relabelings (dict "action" "replace" "targetLabel" . "sourceLabels" (list "__meta_kubernetes_pod_node_name")) }}
  {{- end }}
  {{- $endpoint := dict "port" .port "path" "/metrics" "scheme" "http" "relabelings" $relabelings }}
  {{- with .tls }}
    {{- $token := dict "credentials" (dict "name" $.reader "key" "token") }}
    {{- $_ := mergeOverwrite $endpoint (dict "scheme" "https" "tlsConfig" . "authorization" $token) }}
  {{- end }}
  {{- with .values.interval }}
    {{- $_ := set $endpoint "interval" . }}
  {{- end }}
  {{- $spec := dict "selector" (dict "matchLabels" (dict "app" .app "component" .name)) "podMetricsEndpoints" (list $endpoint) }}
  {{- $object := dict "apiVersion" "monitoring.coreos.com/v1" "kind" "PodMonitor" "spec" $spec }}
  {{- include "monitoring.object" (dict "object" $object "for" . "labels" .values.labels) }}
{{- end }}
