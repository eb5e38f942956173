{{- /* The files of deploy/monitoring, for the Prometheus Operator and Grafana's dashboard sidecar. */}}
{{- $values := .Values.monitoring | default dict }}
{{- $objects := dict }}
{{- if ($values.alerts).enable }}
  {{- $rules := .Files.Get "generated/alerts.yaml" | fromYaml }}
  {{- range $rules.groups }}
    {{- range $rule := .rules }}
      {{- with $values.alerts.docsURL }}
        {{- $_ := set $rule.annotations "runbook_url" (print (trimSuffix "/" .) "/" (trimPrefix "docs/" $rule.annotations.runbook_url)) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- $_ := set $objects "alerts" (dict "apiVersion" "monitoring.coreos.com/v1" "kind" "PrometheusRule" "spec" $rules) }}
{{- end }}
{{- if ($values.dashboard).enable }}
  {{- $data := dict "antrea.json" (.Files.Get "generated/grafana-dashboard.json") }}
  {{- $_ := set $objects "dashboard" (dict "apiVersion" "v1" "kind" "ConfigMap" "data" $data) }}
{{- end }}

{{- range $name, $object := $objects }}
  {{- $labels := dict "app" "antrea" }}
  {{- if eq $name "dashboard" }}
    {{- $_ := set $labels "grafana_dashboard" "1" }}
  {{- end }}
  {{- range $key, $value := (get $values $name).labels }}
    {{- $_ := set $labels $key (include "antrea.text" $value) }}
  {{- end }}
  {{- $metadata := dict "name" (print "antrea-" $name) "namespace" ($values.namespace | default "kube-system") "labels" $labels }}
---
{{ set $object "metadata" $metadata | toYaml }}
{{- end }}
