{{- /* Objects for the Prometheus Operator: docs/operations/monitoring.md. */}}
{{- include "settings.sections" . }}
{{- if .Values.monitoring.podMonitor.enable }}
  {{- $reader := dict "name" "flow-aggregator-metrics-reader" "namespace" "flow-aggregator" "app" "flow-aggregator" }}
  {{- include "monitoring.reader" $reader }}
  {{- $tls := dict "serverName" "flow-aggregator.flow-aggregator.svc" "ca" (dict "configMap" (dict "name" "flow-aggregator-ca" "key" "ca.crt")) }}
  {{- $monitor := dict "name" "flow-aggregator" "job" "flow-aggregator" "port" "api" "tls" $tls "reader" $reader.name }}
  {{- include "monitoring.podMonitor" (merge $monitor $reader (dict "values" .Values.monitoring.podMonitor)) }}
{{- end }}
