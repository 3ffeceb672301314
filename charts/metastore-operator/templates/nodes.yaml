{{- if .Values.watchNodes }}
{{- /* Releases in different namespaces can have the same name. */}}
{{- $name := printf "%s-nodes-%s" (include "metastore-operator.name" .) .Release.Namespace }}
---
# A PersistentVolume shows to which node it is bound.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{- include "metastore-operator.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "metastore-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects: {{- include "metastore-operator.subject" . | nindent 2 }}
{{- end }}
