{{- /* Objects for the Prometheus Operator and Grafana's dashboard sidecar: docs/operations/monitoring.md. */}}
{{- include "settings.sections" . }}
{{- $values := .Values.monitoring }}
{{- $place := dict "app" "antrea" "namespace" ($values.namespace | default "kube-system") }}

{{- if $values.alerts.enable }}
  {{- $rules := .Files.Get "generated/alerts.yaml" | fromYaml }}
  {{- range $rules.groups }}
    {{- range $rule := .rules }}
      {{- with $values.alerts.docsURL }}
        {{- $_ := set $rule.annotations "runbook_url" (print (trimSuffix "/" .) "/" (trimPrefix "docs/" $rule.annotations.runbook_url)) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- $object := dict "apiVersion" "monitoring.coreos.com/v1" "kind" "PrometheusRule" "spec" $rules }}
  {{- include "monitoring.object" (dict "object" $object "for" (merge (dict "name" "antrea-alerts") $place) "labels" $values.alerts.labels) }}
{{- end }}

{{- if $values.dashboard.enable }}
  {{- $object := dict "apiVersion" "v1" "kind" "ConfigMap" "data" (dict "antrea.json" (.Files.Get "generated/grafana-dashboard.json")) }}
  {{- $labels := mergeOverwrite (dict "grafana_dashboard" "1") ($values.dashboard.labels | default dict) }}
  {{- include "monitoring.object" (dict "object" $object "for" (merge (dict "name" "antrea-dashboard") $place) "labels" $labels) }}
{{- end }}

{{- if $values.podMonitor.enable }}
  {{- $agents := $values.podMonitor.scrapeAgentsUnverified }}
  {{- if not (kindIs "bool" $agents) }}
    {{- fail "Prometheus cannot verify the agents' self-signed certificates: set monitoring.podMonitor.scrapeAgentsUnverified to true to scrape agents anyway, or to false to scrape only controllers (docs/operations/monitoring.md#certificates-and-the-token)" }}
  {{- end }}
  {{- $reader := dict "name" "antrea-metrics-reader" "namespace" "kube-system" "app" "antrea" }}
  {{- include "monitoring.reader" $reader }}
  {{- $common := merge (dict "values" $values.podMonitor "port" "api" "reader" $reader.name "perNode" true) $reader }}
  {{- if ne (toJson .Values.controller.enablePrometheusMetrics) "false" }}
    {{- $tls := dict "serverName" "antrea.kube-system.svc" "ca" (dict "configMap" (dict "name" "antrea-ca" "key" "ca.crt")) }}
    {{- include "monitoring.podMonitor" (merge (dict "name" "antrea-controller" "job" "antrea-controllers" "tls" $tls) $common) }}
  {{- end }}
  {{- if and $agents (ne (toJson .Values.agent.enablePrometheusMetrics) "false") }}
    {{- include "monitoring.podMonitor" (merge (dict "name" "antrea-agent" "job" "antrea-agents" "tls" (dict "insecureSkipVerify" true)) $common) }}
  {{- end }}
{{- end }}
