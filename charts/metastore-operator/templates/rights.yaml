{{- if and .Values.allNamespaces .Values.watchNamespaces }}
{{- fail "name watchNamespaces, or set allNamespaces: not both" }}
{{- end }}
{{- $namespaces := .Values.watchNamespaces | default (list "") -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "metastore-operator.name" . }}
  {{- include "metastore-operator.namespace" . }}
  labels: {{- include "metastore-operator.labels" . | nindent 4 }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- range $namespace := $namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ if $.Values.allNamespaces }}ClusterRole{{ else }}Role{{ end }}
metadata:
  name: {{ include "metastore-operator.name" $ }}
  {{- with $namespace }}
  namespace: {{ . }}
  {{- end }}
  labels: {{- include "metastore-operator.labels" $ | nindent 4 }}
rules:
  - apiGroups: [metastore.io]
    resources: [metastoreclusters]
    verbs: [get, list, watch]
  - apiGroups: [metastore.io]
    resources: [metastoreclusters/status]
    verbs: [update]
  - apiGroups: [metastore.io]
    resources: [metastoreusers, metastoreroles]
    verbs: [get, list, watch]
  - apiGroups: [metastore.io]
    resources: [metastoreusers/status, metastoreroles/status]
    verbs: [patch]
  - apiGroups: [metastore.io]
    resources: [metastorebackups]
    verbs: [get, list, watch, create, delete]
  - apiGroups: [metastore.io]
    resources: [metastorebackupschedules]
    verbs: [get, list, watch]
  - apiGroups: [metastore.io]
    resources: [metastorebackups/status, metastorebackupschedules/status]
    verbs: [update]
  # A Job that archives changes is replaced when the members' certificates get another issuer.
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [get, create, delete]
  - apiGroups: [metastore.io]
    resources: [metastoretasks]
    verbs: [get, list, watch, delete]
  - apiGroups: [metastore.io]
    resources: [metastoretasks/status]
    verbs: [update]
  # The StatefulSet is deleted without its pods and recreated after its volumes were expanded.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  # The operator creates one pod itself, to recover a cluster from one member. The StatefulSet creates all others.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # The log of a migration pod contains its progress.
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [services, serviceaccounts]
    verbs: [get, list, watch, create, patch]
  - apiGroups: [""]
    resources: [secrets]
    {{- if $.Values.watchSecrets }}
    verbs: [get, list, watch, create, patch]
    {{- else }}
    verbs: [get, create, patch]
    {{- end }}
  # Other objects are deleted when the spec no longer requests them.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [monitoring.coreos.com]
    resources: [podmonitors, prometheusrules]
    verbs: [get, create, patch, delete]
  # Those of a former issuer are deleted.
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [list, create, patch]
  # This lease names the operator that manages a namespace. A creation cannot be limited to a name.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [operator.metastore.io]
    verbs: [get, list, watch, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ if $.Values.allNamespaces }}ClusterRoleBinding{{ else }}RoleBinding{{ end }}
metadata:
  name: {{ include "metastore-operator.name" $ }}
  {{- with $namespace }}
  namespace: {{ . }}
  {{- end }}
  labels: {{- include "metastore-operator.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ if $.Values.allNamespaces }}ClusterRole{{ else }}Role{{ end }}
  name: {{ include "metastore-operator.name" $ }}
subjects: {{- include "metastore-operator.subject" $ | nindent 2 }}
{{- end }}
---
# The lease that selects the active operator.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "metastore-operator.name" . }}-lease
  {{- include "metastore-operator.namespace" . }}
  labels: {{- include "metastore-operator.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "metastore-operator.name" . }}-lease
  {{- include "metastore-operator.namespace" . }}
  labels: {{- include "metastore-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "metastore-operator.name" . }}-lease
subjects: {{- include "metastore-operator.subject" . | nindent 2 }}
