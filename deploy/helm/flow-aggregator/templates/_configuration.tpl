{{- /* Makes the state of _settings.tpl out of a dictionary with `top`, and refuses what cannot work. */}}
{{- define "aggregator.configuration" }}
  {{- $values := .top.Values }}
  {{- $file := .top.Files.Get "generated/flow-aggregator.conf" | fromYaml }}
  {{- $_ := set . "files" (dict "flow-aggregator.conf" $file) }}
  {{- include "settings.fromValues" . }}
  {{- /* An upgrade does not lock out the readers of a stream port that has been open so far. */}}
  {{- $live := lookup "v1" "ConfigMap" .top.Release.Namespace "flow-aggregator-configmap" }}
  {{- $stream := (dig "data" "flow-aggregator.conf" "" $live | fromYaml).flowStreamService | default dict }}
  {{- if and $stream.enable (not (hasKey $stream "requireAuthentication")) (kindIs "invalid" $values.flowStreamService.requireAuthentication) }}
    {{- $_ := unset $file.flowStreamService "requireAuthentication" }}
  {{- end }}
  {{- with $values.flowCollector.observationDomainID }}
    {{- $_ := set $file.flowCollector "observationDomainID" (include "antrea.text" . | mustFromJson) }}
  {{- end }}
  {{- $_ := mergeOverwrite $file (deepCopy ($values.extraConfig | default dict)) }}
  {{- include "settings.keepEdits" (dict "state" . "name" "flow-aggregator-configmap") }}

  {{- if ne .top.Release.Namespace "flow-aggregator" }}
    {{- fail (printf "the flow aggregator runs in the Namespace flow-aggregator, not in %s: add --namespace flow-aggregator --create-namespace" .top.Release.Namespace) }}
  {{- else if and (ne (toString $file.mode) "Proxy") (or $values.autoscaling.enable (gt (int $values.replicas) 1)) }}
    {{- fail "both records of a connection must reach one process: set mode=Proxy, or replicas=1 without autoscaling" }}
  {{- else if hasSuffix "antrea/flow-aggregator" $values.image.repository }}
    {{- fail (printf "%s is an image of upstream Antrea: set image.repository and image.tag to your image of antrea-py" $values.image.repository) }}
  {{- end }}
{{- end }}
