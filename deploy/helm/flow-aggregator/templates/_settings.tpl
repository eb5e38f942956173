{{- /* Written by `make generate`; do not edit. */}}
{{- /*
From values to configuration files. Templates return only text, so these fill a dictionary, the "state":

  top      Helm's own context
  files    by name, each configuration file as a dictionary
  idle     values that were changed and have no effect
  kept     keys that were edited in the cluster and stay
  live     the texts of the ConfigMap in the cluster
  shipped  the files without any value, as JSON
  written  what the values alone make of the files, as JSON
*/}}

{{- /* Helm deletes a section whose lines are all commented out. This gives it its defaults back. */}}
{{- define "settings.sections" }}
  {{- range .Files.Get "generated/sections.yaml" | fromYamlArray }}
    {{- $outer := $.Values }}
    {{- range initial .path }}
      {{- $outer = index $outer . }}
    {{- end }}
    {{- if kindIs "invalid" (index $outer (last .path)) }}
      {{- $_ := set $outer (last .path) .defaults }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Values that differ from their defaults go where generated/settings.yaml says. */}}
{{- define "settings.fromValues" }}
  {{- include "settings.sections" .top }}
  {{- $_ := merge . (dict "shipped" (toJson .files) "idle" list "kept" list "live" dict) }}
  {{- range $setting := .top.Files.Get "generated/settings.yaml" | fromYamlArray }}
    {{- $path := splitList "." $setting.value }}
    {{- $section := $.top.Values }}
    {{- range initial $path }}
      {{- $section = index $section . | default dict }}
    {{- end }}
    {{- $value := index $section (last $path) }}
    {{- if not (has (toJson $value) (list "null" (toJson $setting.default))) }}
      {{- if not $setting.keys }}
        {{- $_ := set $ "idle" (append $.idle $setting.value) }}
      {{- end }}
      {{- range $file, $key := $setting.keys }}
        {{- $nested := $value }}
        {{- range splitList "." $key | reverse }}
          {{- $nested = dict . $nested }}
        {{- end }}
        {{- $_ := mergeOverwrite (get $.files $file) $nested }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Adds what was edited in the cluster's ConfigMap `name`. Its annotation says what values wrote last. */}}
{{- define "settings.keepEdits" }}
  {{- $state := .state }}
  {{- $_ := set $state "written" (toJson $state.files) }}
  {{- if $state.top.Values.keepConfigEdits }}
    {{- $found := lookup "v1" "ConfigMap" $state.top.Release.Namespace .name }}
    {{- $before := dig "metadata" "annotations" "antrea.io/from-values" $state.shipped $found | fromJson }}
    {{- $_ := set $state "live" ($found.data | default dict) }}
    {{- range $file, $new := $state.files }}
      {{- if hasKey $state.live $file }}
        {{- $live := get $state.live $file | fromYaml }}
        {{- with $live.Error }}
          {{- fail (printf "%s in the ConfigMap %s cannot be read (%s): correct it, or replace it with --set keepConfigEdits=false" $file $.name .) }}
        {{- end }}
        {{- include "settings.merge" (dict "state" $state "path" (print $file ": ") "before" (index $before $file) "live" $live "new" $new) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* A three-way merge into `new`, key by key. Where both have changed a key, the values win. */}}
{{- define "settings.merge" }}
  {{- $before := .before | default dict }}
  {{- $live := .live | default dict }}
  {{- range $key := keys $before $live | uniq | sortAlpha }}
    {{- $was := index $before $key }}
    {{- $is := index $live $key }}
    {{- $new := index $.new $key }}
    {{- if not (without (list (kindOf $was) (kindOf $is) (kindOf $new)) "map" "invalid") }}
      {{- $section := $new | default dict }}
      {{- include "settings.merge" (dict "state" $.state "path" (print $.path $key ".") "before" $was "live" $is "new" $section) }}
      {{- if or $section (kindIs "map" $new) }}
        {{- $_ := set $.new $key $section }}
      {{- end }}
    {{- else if and (ne (toJson $is) (toJson $was)) (eq (toJson $new) (toJson $was)) }}
      {{- $_ := set $.new $key $is }}
      {{- if kindIs "invalid" $is }}
        {{- $_ := unset $.new $key }}
      {{- end }}
      {{- $_ := set $.state "kept" (append $.state.kept (print $.path $key)) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Fills the ConfigMap `object`. A file that says the right thing already keeps its text and comments. */}}
{{- define "settings.write" }}
  {{- $data := dict }}
  {{- range $file, $wanted := .state.files }}
    {{- $text := get $.state.live $file }}
    {{- if or (not $text) (ne (fromYaml $text | toJson) (toJson $wanted)) }}
      {{- $text = hasSuffix ".conflist" $file | ternary (toPrettyJson $wanted) (toYaml $wanted) | printf "%s\n" }}
    {{- end }}
    {{- $_ := set $data $file (eq $text "{}\n" | ternary "# Every key has its default.\n" $text) }}
  {{- end }}
  {{- $annotations := dict "antrea.io/from-values" .state.written }}
  {{- with .state.idle }}
    {{- $_ := set $annotations "antrea.io/values-without-effect" (join ", " .) }}
  {{- end }}
  {{- $_ := mergeOverwrite .object (dict "data" $data "metadata" (dict "annotations" $annotations)) }}
{{- end }}

{{- define "settings.notes" }}
{{- with .idle }}

WARNING: these values have no effect in antrea-py:
{{- range . }}
  {{ . }}
{{- end }}
{{- end }}
{{- with .kept }}

These settings of the ConfigMap differ from your values and were kept (keepConfigEdits=false drops them):
{{- range . }}
  {{ . }}
{{- end }}
{{- end }}
{{- end }}
