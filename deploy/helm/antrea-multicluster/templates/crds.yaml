{{- /* CRDs are templates so that Helm upgrades them. Several releases in a cluster share them. */}}
{{- range .Files.Get "generated/crds.yaml" | fromYamlArray }}
  {{- if and $.Values.crds.install (has $.Values.role .roles) }}
    {{- $crd := .object }}
    {{- $live := lookup $crd.apiVersion $crd.kind "" $crd.metadata.name }}
    {{- $annotations := dig "metadata" "annotations" dict $live }}
    {{- $owner := print (get $annotations "meta.helm.sh/release-namespace") "/" (get $annotations "meta.helm.sh/release-name") }}
    {{- $isShared := or (ne $owner "/") (dig "status" "storedVersions" list $live | has "v1beta1") }}
    {{- if or (not $isShared) (eq $owner (print $.Release.Namespace "/" $.Release.Name)) }}
      {{- $_ := merge $crd.metadata (dict "annotations" (dict "helm.sh/resource-policy" "keep")) }}
---
{{ toYaml $crd }}
    {{- end }}
  {{- end }}
{{- end }}
