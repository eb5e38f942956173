{{- /* Written by `make generate`; do not edit. */}}
{{- /* (list CONTAINER NAME VALUE): sets a variable, in its place if it has one. */}}
{{- define "antrea.env" }}
  {{- $variable := dict "name" (index . 1) "value" (include "antrea.text" (last .)) }}
  {{- $env := list }}
  {{- range (first .).env }}
    {{- $env = append $env (eq .name $variable.name | ternary $variable .) }}
  {{- end }}
  {{- $_ := set (first .) "env" (append $env $variable | uniq) }}
{{- end }}

{{- /* toString would write 1e+06. */}}
{{- define "antrea.text" }}
  {{- kindIs "string" . | ternary . (toJson .) }}
{{- end }}
