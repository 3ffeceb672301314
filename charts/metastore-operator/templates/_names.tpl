{{- /* The names begin with the chart's, because all charts of a release share their templates. */}}
{{- define "metastore-operator.name" -}}
{{- $chart := .Values.nameOverride | default .Chart.Name }}
{{- if .Values.fullnameOverride }}{{ .Values.fullnameOverride }}
{{- else if contains $chart .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-{{ $chart }}{{ end }}
{{- end }}

{{- /* The NetworkPolicies of clusters admit the operator by its name here, so `nameOverride` does not change it. */}}
{{- define "metastore-operator.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "metastore-operator.labels" -}}
{{ include "metastore-operator.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ include "metastore-operator.chart" . }}
{{- end }}

{{- define "metastore-operator.image" -}}
{{- with .Values.image }}{{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}{{ end }}
{{- end }}

{{- /* The security context of a pod. OpenShift assigns the ids of user and group itself, and rejects others. */}}
{{- define "metastore-operator.security" -}}
runAsNonRoot: true
{{- if not (.Capabilities.APIVersions.Has "security.openshift.io/v1") }}
runAsUser: 65532
runAsGroup: 65532
{{- end }}
seccompProfile: { type: RuntimeDefault }
{{- end }}

{{- /* Flux appends `+<digest>` to the version. A label cannot contain `+`, and has at most 63 characters. */}}
{{- define "metastore-operator.chart" -}}
{{ regexReplaceAll "[^A-Za-z0-9]+$" (printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63) "" }}
{{- end }}

{{- /* The service account of the operator, in a binding. In a RoleBinding of its own namespace it needs no namespace, so rendered objects
work wherever they are applied. */}}
{{- define "metastore-operator.subject" -}}
- kind: ServiceAccount
  name: {{ include "metastore-operator.name" . }}
  {{- include "metastore-operator.namespace" . }}
{{- end }}

{{- /* If bindings outside of the release's namespace name that namespace, so does every object in it. */}}
{{- define "metastore-operator.namespace" -}}
{{- if or .Values.allNamespaces .Values.watchNamespaces .Values.watchNodes }}
  namespace: {{ .Release.Namespace | quote }}
{{- end }}
{{- end }}
