{{- $name := include "metastore.name" . }}
{{- $spec := .Values.spec }}
{{- $isSecure := dig "tls" "enabled" true $spec }}
{{- $image := $spec.image | default .Values.memberImage }}
{{- if not (regexMatch "[:@][^/]*$" $image) }}
{{- $image = printf "%s:%s" $image ($spec.version | default .Chart.AppVersion) }}
{{- end -}}
# `helm test`: puts a key and reads it.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  labels:
    # The cluster's NetworkPolicy admits pods with this name.
    app.kubernetes.io/name: metastore-probe
    app.kubernetes.io/instance: {{ .Release.Name }}
    app.kubernetes.io/managed-by: {{ .Release.Service }}
    helm.sh/chart: {{ include "metastore.chart" . }}
    {{- /* Policies can require that all pods have the labels and annotations that the members have. */}}
    {{- with omit (dig "pod" "labels" dict $spec) "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/managed-by" "helm.sh/chart" }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    {{- with dig "pod" "annotations" dict $spec }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  # Retries, because a new cluster needs some time until it serves clients.
  restartPolicy: OnFailure
  activeDeadlineSeconds: 240
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- with dig "pod" "imagePullSecrets" list $spec }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    {{- /* OpenShift assigns these ids itself, and rejects others. */}}
    {{- if not (.Capabilities.APIVersions.Has "security.openshift.io/v1") }}
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    {{- end }}
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: test
      image: {{ $image }}
      command: [metastore]
      args:
        - probe
        - --from={{ ternary "https" "http" $isSecure }}://{{ $name }}.{{ .Release.Namespace }}.svc:2379
        {{- if $isSecure }}
        - --cacert=/etc/metastore/client/ca.crt
        - --cert=/etc/metastore/client/tls.crt
        - --key=/etc/metastore/client/tls.key
        {{- end }}
      {{- if dig "auth" "enabled" false $spec }}
      env:
        - name: PASSWORD
          valueFrom:
            secretKeyRef: { name: {{ dig "auth" "rootSecretName" (printf "%s-root" $name) $spec }}, key: password }
        - { name: METASTORE_SOURCE_USER, value: root:$(PASSWORD) }
      {{- end }}
      {{- /* A quota or a LimitRange that admits the members also admits these. */}}
      resources: {{ pick (dig "resources" dict $spec) "requests" "limits" | toJson }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      {{- if $isSecure }}
      volumeMounts:
        - { name: client, mountPath: /etc/metastore/client, readOnly: true }
  volumes:
    # With certificates from user-provided Secrets, that of the operator is also valid for clients.
    - name: client
      secret: { secretName: {{ dig "tls" "secrets" "operator" (printf "%s-client-tls" $name) $spec }}, defaultMode: 0440 }
      {{- end }}
