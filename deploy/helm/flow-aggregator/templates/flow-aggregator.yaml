{{- /* The objects of the kustomize manifests (generated/), changed as the values say. */}}
{{- $state := dict "top" . }}
{{- include "aggregator.configuration" $state }}
{{- $file := get $state.files "flow-aggregator.conf" }}
{{- $objects := .Files.Get "generated/objects.yaml" | fromYamlArray }}
{{- $the := dict }}
{{- range $objects }}
  {{- $_ := set $the .kind . }}
{{- end }}
{{- include "settings.write" (dict "state" $state "object" $the.ConfigMap) }}

{{- $template := $the.Deployment.spec.template }}
{{- $pod := $template.spec }}
{{- if .Values.hostNetwork }}
  {{- $_ := set $pod "dnsPolicy" "ClusterFirstWithHostNet" }}
{{- end }}
{{- range $key, $value := pick .Values "priorityClassName" "hostNetwork" "dnsPolicy" "hostAliases" "imagePullSecrets" }}
  {{- with $value }}
    {{- $_ := set $pod $key . }}
  {{- end }}
{{- end }}

{{- $container := first $pod.containers }}
{{- $_ := set $container "image" (print .Values.image.repository ":" (include "antrea.text" (.Values.image.tag | default .Chart.AppVersion))) }}
{{- $_ := set $container "imagePullPolicy" .Values.image.pullPolicy }}
{{- $_ := set $container "resources" (.Values.flowAggregator.resources | default dict) }}
{{- $_ := mergeOverwrite $container.securityContext (.Values.flowAggregator.securityContext | default dict) }}
{{- range $name, $value := .Values.flowAggregator.extraEnv }}
  {{- include "antrea.env" (list $container $name $value) }}
{{- end }}
{{- with .Values.logVerbosity }}
  {{- $_ := set $container "args" (append $container.args (printf "--v=%d" (int .))) }}
{{- end }}
{{- with $port := ($file.apiServer).apiPort }}
  {{- range $key, $ports := dict "containerPort" $container.ports "targetPort" $the.Service.spec.ports }}
    {{- range $ports }}
      {{- if eq .name "api" }}
        {{- $_ := set . $key $port }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- $tls := ($file.flowCollector).tls | default dict }}
{{- $renamed := dict "flow-collector-ca" $tls.caSecretName "flow-collector-client" $tls.clientSecretName }}
{{- range $pod.volumes }}
  {{- range (.projected).sources }}
    {{- with .secret }}
      {{- $_ := set . "name" (get $renamed .name | default .name) }}
    {{- end }}
  {{- end }}
  {{- if and (eq .name "store") $.Values.flowStore.existingClaim }}
    {{- $_ := set (unset . "emptyDir") "persistentVolumeClaim" (dict "claimName" $.Values.flowStore.existingClaim) }}
  {{- end }}
{{- end }}

{{- $secrets := dict "clickhouse-secret" .Values.clickHouse.connectionSecret "flow-aggregator-aws-credentials" .Values.s3Uploader.awsCredentials }}
{{- range $name, $data := $secrets }}
  {{- if values $data | compact }}
    {{- $metadata := set (deepCopy $the.Deployment.metadata) "name" $name }}
    {{- $objects = append $objects (dict "apiVersion" "v1" "kind" "Secret" "metadata" $metadata "stringData" $data) }}
  {{- end }}
{{- end }}

{{- /* A new Pod may lose the stored flows, so there is one only for what the process reads at its start. */}}
{{- $readOnce := list $secrets }}
{{- range .Files.Get "generated/read-once.yaml" | fromYamlArray }}
  {{- $readOnce = append $readOnce (get $file .key) }}
{{- end }}
{{- $_ := merge $template.metadata (dict "annotations" (dict "checksum/config" (toJson $readOnce | sha256sum))) }}

{{- $_ := set $the.Deployment.spec "replicas" .Values.replicas }}
{{- if .Values.autoscaling.enable }}
  {{- $_ := unset $the.Deployment.spec "replicas" }}
{{- end }}

{{- range without $objects $the.Namespace }}
---
{{ toYaml . }}
{{- end }}
