{{- /* The name of the cluster. */}}
{{- define "metastore.name" -}}
{{- $suffix := .Values.nameOverride }}
{{- if .Values.fullnameOverride }}{{ .Values.fullnameOverride }}
{{- else if and $suffix (not (contains $suffix .Release.Name)) }}{{ .Release.Name }}-{{ $suffix }}{{ else }}{{ .Release.Name }}{{ end }}
{{- end }}

{{- /* Flux appends `+<digest>` to the version. A label cannot contain `+`, and has at most 63 characters. */}}
{{- define "metastore.chart" -}}
{{ regexReplaceAll "[^A-Za-z0-9]+$" (printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63) "" }}
{{- end }}
