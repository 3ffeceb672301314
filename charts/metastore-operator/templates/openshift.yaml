{{- /* OpenShift lets a client change the owners of an object only if the client may delete it (the admission plugin
OwnerReferencesPermissionEnforcement). The operator does so if the object was restored from a backup of Kubernetes, without its owner.
It deletes none of these, and may delete all others anyway. */}}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- $scope := ternary "Cluster" "" .Values.allNamespaces }}
{{- range $namespace := .Values.watchNamespaces | default (list "") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $scope }}Role
metadata:
  name: {{ include "metastore-operator.name" $ }}-openshift
  {{- with $namespace }}
  namespace: {{ . }}
  {{- end }}
  labels: {{- include "metastore-operator.labels" $ | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [services, serviceaccounts, secrets]
    verbs: [delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $scope }}RoleBinding
metadata:
  name: {{ include "metastore-operator.name" $ }}-openshift
  {{- with $namespace }}
  namespace: {{ . }}
  {{- end }}
  labels: {{- include "metastore-operator.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $scope }}Role
  name: {{ include "metastore-operator.name" $ }}-openshift
subjects: {{- include "metastore-operator.subject" $ | nindent 2 }}
{{- end }}
{{- end }}
