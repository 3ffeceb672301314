{{- /* Not v1beta1: if the operator is rolled back to a release that has only v1alpha1, Helm must still be able to change and delete this object. */ -}}
apiVersion: metastore.io/v1alpha1
kind: MetaStoreCluster
metadata:
  name: {{ include "metastore.name" . }}
  labels:
    app.kubernetes.io/instance: {{ .Release.Name }}
    app.kubernetes.io/managed-by: {{ .Release.Service }}
    helm.sh/chart: {{ include "metastore.chart" . }}
spec: {{- merge (dict) .Values.spec (dict "version" .Chart.AppVersion) | toYaml | nindent 2 }}
