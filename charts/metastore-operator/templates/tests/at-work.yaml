# `helm test`: checks that all CRDs are installed, and that an operator holds the lease.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "metastore-operator.name" . }}-test
  labels:
    app.kubernetes.io/managed-by: {{ .Release.Service }}
    helm.sh/chart: {{ include "metastore-operator.chart" . }}
    {{- with .Values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    {{- with .Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  restartPolicy: Never
  serviceAccountName: {{ include "metastore-operator.name" . }}
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext: {{- include "metastore-operator.security" . | nindent 4 }}
  containers:
    - name: test
      image: {{ include "metastore-operator.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [metastore-operator]
      args: [--check, "--lease-name={{ include "metastore-operator.name" . }}"]
      env:
        - name: POD_NAMESPACE
          valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
        {{- with .Values.extraEnv }}{{ toYaml . | nindent 8 }}{{ end }}
      resources: {{- toYaml .Values.resources | nindent 8 }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
