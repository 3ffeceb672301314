apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "metastore-operator.name" . }}
  {{- include "metastore-operator.namespace" . }}
  labels: {{- include "metastore-operator.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "metastore-operator.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "metastore-operator.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "metastore-operator.name" . }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext: {{- include "metastore-operator.security" . | nindent 8 }}
      containers:
        - name: operator
          image: {{ include "metastore-operator.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [metastore-operator]
          args:
            - --member-image={{ .Values.memberImage }}
            - --concurrency={{ .Values.concurrency }}
            - --log={{ .Values.log }}
            - --lease-name={{ include "metastore-operator.name" . }}
            {{- with .Values.monitoring.runbooks }}
            - --runbooks={{ . }}
            {{- end }}
            {{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" }}
            - --assigned-ids
            {{- end }}
            {{- if .Values.watchNodes }}
            - --watch-nodes
            {{- end }}
            {{- if not .Values.allNamespaces }}
            - --namespace={{ join "," .Values.watchNamespaces | default "$(POD_NAMESPACE)" }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - { name: metrics, containerPort: 8080 }
          livenessProbe:
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 20
          readinessProbe:
            httpGet: { path: /healthz, port: metrics }
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
---
# At least one of several operators remains while nodes are drained. A single operator does not block the drain.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "metastore-operator.name" . }}
  {{- include "metastore-operator.namespace" . }}
  labels: {{- include "metastore-operator.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "metastore-operator.selector" . | nindent 6 }}
