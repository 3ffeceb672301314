{{- /* Helm refuses to change CRDs that an uninstalled release has left. They are not rendered this time: a hook upgrades them and hands
them to this release, and the next revision contains them. Without access to Kubernetes, as in `helm template`, `lookup` finds nothing. */}}
{{- if .Values.crds.create }}
{{- $names := list }}
{{- $adopts := false }}
{{- range $path, $_ := .Files.Glob "files/*.yaml" }}
{{- $definition := $.Files.Get $path | fromYaml }}
{{- $names = append $names $definition.metadata.name }}
{{- $existing := lookup $definition.apiVersion $definition.kind "" $definition.metadata.name }}
{{- $release := dig "metadata" "annotations" "meta.helm.sh/release-name" "" $existing }}
{{- $namespace := dig "metadata" "annotations" "meta.helm.sh/release-namespace" "" $existing }}
{{- $isLeft := and $release $namespace (or (ne $release $.Release.Name) (ne $namespace $.Release.Namespace)) }}
{{- if $isLeft }}
{{- range (lookup "apps/v1" "Deployment" $namespace "").items }}
{{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $release }}{{ $isLeft = false }}{{ end }}
{{- end }}
{{- end }}
{{- if $isLeft }}
{{- $adopts = true }}
{{- else }}
---
{{- $_ := set $definition.metadata "annotations" (dict "helm.sh/resource-policy" "keep") }}
{{ toYaml $definition }}
{{- end }}
{{- end }}
{{- if $adopts }}
{{ include "metastore-operator.adoption" (dict "root" . "names" $names) }}
{{- end }}
{{- end }}
