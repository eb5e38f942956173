{{- /* Applies a patch of a kustomization to a workload. deploy/helm/parts.py admits only the forms below. */}}
{{- define "antrea.patch" }}
  {{- $pod := .object.spec.template.spec }}
  {{- range .patch.operations }}
    {{- $containers := get $pod .list }}
    {{- if eq .op "remove" }}
      {{- $_ := set $pod .list (without $containers (index $containers (int .index))) }}
    {{- else if .field }}
      {{- $container := index $containers (int .index) }}
      {{- $_ := set $container .field (concat (get $container .field | default list) .items) }}
    {{- else }}
      {{- $_ := set $pod .list (concat $containers .items) }}
    {{- end }}
  {{- end }}
  {{- with .patch.merge }}
    {{- range $change := .spec.template.spec.containers }}
      {{- range $pod.containers }}
        {{- if eq .name $change.name }}
          {{- $_ := mergeOverwrite . $change }}
        {{- end }}
      {{- end }}
    {{- end }}
    {{- $_ := unset .spec.template.spec "containers" }}
    {{- $_ := mergeOverwrite $.object . }}
  {{- end }}
{{- end }}
