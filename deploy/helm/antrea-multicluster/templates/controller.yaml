{{- /* Renders the objects of deploy/multicluster/templates (generated/) with the values. */}}
{{- $role := .Values.role }}
{{- $leaderNamespace := eq $role "leader" | ternary .Release.Namespace .Values.leaderNamespace }}
{{- if and (eq $role "both") (eq $leaderNamespace .Release.Namespace) }}
  {{- fail "the role `both` needs two Namespaces: install the chart into kube-system, or change leaderNamespace" }}
{{- end }}
{{- $text := .Files.Get (printf "generated/%s.yaml" $role) | replace "$ROLE" $role }}
{{- $objects := $text | replace "$NAMESPACE" .Release.Namespace | replace "$LEADER_NAMESPACE" $leaderNamespace | fromYamlArray }}
{{- $byKind := dict }}
{{- range $objects }}
  {{- $_ := set $byKind .kind . }}
{{- end }}

{{- $config := get $byKind.ConfigMap.data "controller_manager_config.yaml" | fromYaml }}
{{- range $key, $value := .Values }}
  {{- if hasKey $config $key }}
    {{- $_ := set $config $key $value }}
  {{- end }}
{{- end }}
{{- $_ := set $byKind.ConfigMap.data "controller_manager_config.yaml" (toYaml $config) }}

{{- $template := $byKind.Deployment.spec.template }}
{{- $_ := set $template.metadata "annotations" (dict "checksum/config" (toJson $config | sha256sum)) }}
{{- range $key, $value := pick .Values "hostNetwork" "priorityClassName" "nodeSelector" "tolerations" "affinity" "imagePullSecrets" }}
  {{- $_ := unset $template.spec $key }}
  {{- with $value }}
    {{- $_ := set $template.spec $key . }}
  {{- end }}
{{- end }}

{{- $container := first $template.spec.containers }}
{{- $tag := .Values.image.tag | default .Chart.AppVersion }}
{{- $_ := set $container "image" (print .Values.image.repository ":" (kindIs "string" $tag | ternary $tag (int64 $tag))) }}
{{- $_ := set $container "imagePullPolicy" .Values.image.pullPolicy }}
{{- $_ := set $container "resources" (.Values.resources | default dict) }}
{{- $ports := dict "webhook-server" $config.webhook.port "health" (splitList ":" $config.health.healthProbeBindAddress | last) }}
{{- range $container.ports }}
  {{- $_ := set . "containerPort" (get $ports .name | int) }}
{{- end }}

{{- if ((.Values.monitoring).podMonitor).enable }}
  {{- $address := $config.metrics.bindAddress }}
  {{- if not (regexMatch `^(0\.0\.0\.0|\[::\])?:[1-9][0-9]*$` $address) }}
    {{- fail "monitoring.podMonitor needs a port on all addresses: set metrics.bindAddress, for example to :8081. That port has no TLS and no authentication" }}
  {{- end }}
  {{- $port := dict "name" "metrics" "containerPort" (splitList ":" $address | last | int) "protocol" "TCP" }}
  {{- $_ := set $container "ports" (append $container.ports $port) }}
  {{- $monitor := dict "name" "antrea-mc-controller" "namespace" .Release.Namespace "app" "antrea" "job" "antrea-mc-controller" }}
  {{- include "monitoring.podMonitor" (merge $monitor (dict "port" "metrics" "values" .Values.monitoring.podMonitor)) }}
{{- end }}

{{- range $objects }}
  {{- if eq .kind "Namespace" }}
    {{- $_ := set .metadata "annotations" (dict "helm.sh/resource-policy" "keep") }}
  {{- end }}
  {{- if or (ne .kind "Namespace") (eq $role "both") }}
---
{{ toYaml . }}
  {{- end }}
{{- end }}
