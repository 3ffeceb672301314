{{- if and .Values.monitoring.enabled (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1") }}
{{- $job := printf "%s/%s" .Release.Namespace (include "metastore-operator.name" .) }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "metastore-operator.name" . }}
  {{- include "metastore-operator.namespace" . }}
  labels:
    {{- include "metastore-operator.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "metastore-operator.selector" . | nindent 6 }}
  podMetricsEndpoints:
    # The metrics have the namespaces of clusters as labels.
    - { port: metrics, honorLabels: true }
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "metastore-operator.name" . }}
  {{- include "metastore-operator.namespace" . }}
  labels:
    {{- include "metastore-operator.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  groups:
    - name: {{ $job }}
      rules:
        - alert: MetaStoreOperatorDown
          expr: absent(up{job="{{ $job }}"} == 1)
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: No operator is running. Clusters continue to serve clients, but are not repaired.
            {{- with $.Values.monitoring.runbooks }}
            runbook_url: {{ . }}#metastoreoperatordown
            {{- end }}
        - alert: MetaStoreOperatorWaiting
          expr: max by (job) (metastore_operator_holds_lease{job="{{ $job }}"}) == 0
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: Operators are running, but none holds the lease. Clusters continue to serve clients, but are not repaired.
            {{- with $.Values.monitoring.runbooks }}
            runbook_url: {{ . }}#metastoreoperatorwaiting
            {{- end }}
        - alert: MetaStoreClusterNotLookedAt
          expr: time() - max by (namespace, name) (metastore_operator_last_successful_reconcile_timestamp_seconds{job="{{ $job }}"}) > 600
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: {{ `"{{ $labels.namespace }}/{{ $labels.name }}: the operator has not been able to reconcile it for {{ $value | humanizeDuration }}"` }}
            {{- with $.Values.monitoring.runbooks }}
            runbook_url: {{ . }}#metastoreclusternotlookedat
            {{- end }}
        - alert: MetaStoreClusterUnavailable
          expr: max by (namespace, name) (metastore_operator_cluster_condition{job="{{ $job }}", condition="Available"}) == 0
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: {{ `"{{ $labels.namespace }}/{{ $labels.name }}: the operator cannot reach a quorum of members, or no pod is ready"` }}
            {{- with $.Values.monitoring.runbooks }}
            runbook_url: {{ . }}#metastoreclusterunavailable
            {{- end }}
        - alert: MetaStoreQuorumLost
          expr: max by (namespace, name) (metastore_operator_cluster_condition{job="{{ $job }}", condition="QuorumLost"}) == 1
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: {{ `"{{ $labels.namespace }}/{{ $labels.name }}: most volumes are lost; the cluster must be recovered manually"` }}
            {{- with $.Values.monitoring.runbooks }}
            runbook_url: {{ . }}#metastorequorumlost
            {{- end }}
        - alert: MetaStoreMemberSilent
          expr: max by (namespace, name) (metastore_operator_members{job="{{ $job }}", state="unreachable"}) > 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{ `"{{ $labels.namespace }}/{{ $labels.name }}: {{ $value }} members are unreachable"` }}
            {{- with $.Values.monitoring.runbooks }}
            runbook_url: {{ . }}#metastoremembersilent
            {{- end }}
        - alert: MetaStoreNotFaultTolerant
          # Unreachable members have a separate alert.
          expr: >-
            max by (namespace, name, failure) (metastore_operator_single_point_of_failure{job="{{ $job }}"}) == 1
            unless on (namespace, name) metastore_operator_members{job="{{ $job }}", state="unreachable"} > 0
          for: 30m
          labels: { severity: warning }
          annotations:
            summary: {{ `"{{ $labels.namespace }}/{{ $labels.name }}: the failure of one {{ $labels.failure }} would end the quorum; the condition FaultTolerant names it"` }}
            {{- with $.Values.monitoring.runbooks }}
            runbook_url: {{ . }}#metastorenotfaulttolerant
            {{- end }}
        - alert: MetaStoreBackupUnhealthy
          expr: max by (namespace, name) (metastore_operator_cluster_condition{job="{{ $job }}", condition="BackupHealthy"}) == 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{ `"{{ $labels.namespace }}/{{ $labels.name }}: the last scheduled backup has failed or makes no progress"` }}
            {{- with $.Values.monitoring.runbooks }}
            runbook_url: {{ . }}#metastorebackupunhealthy
            {{- end }}
        - alert: MetaStoreClusterDegraded
          # Unreachable members have a separate alert.
          expr: >-
            max by (namespace, name) (metastore_operator_cluster_condition{job="{{ $job }}", condition="Degraded"}) == 1
            unless max by (namespace, name) (metastore_operator_members{job="{{ $job }}", state="unreachable"}) > 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{ `"{{ $labels.namespace }}/{{ $labels.name }}: a change was reverted, or an alarm is raised"` }}
            {{- with $.Values.monitoring.runbooks }}
            runbook_url: {{ . }}#metastoreclusterdegraded
            {{- end }}
        - alert: MetaStoreCertificatesMissing
          expr: max by (namespace, name) (metastore_operator_cluster_condition{job="{{ $job }}", condition="CertificatesReady"}) == 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{ `"{{ $labels.namespace }}/{{ $labels.name }}: a certificate of the members is missing or has expired"` }}
            {{- with $.Values.monitoring.runbooks }}
            runbook_url: {{ . }}#metastorecertificatesmissing
            {{- end }}
        - alert: MetaStoreCertificateEnding
          # Like the condition CertificatesReady: two weeks before the expiry, or a sixth of the validity if that is shorter.
          expr: >-
            max by (namespace, name, secret, file) (metastore_operator_certificate_expiry_timestamp_seconds{job="{{ $job }}"}) - time()
            < clamp_max(
            max by (namespace, name, secret, file) (metastore_operator_certificate_lifetime_seconds{job="{{ $job }}"}) / 6, 14 * 86400)
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{ `"{{ $labels.namespace }}/{{ $labels.name }}: {{ $labels.file }} in the Secret {{ $labels.secret }} expires in {{ $value | humanizeDuration }}"` }}
            {{- with $.Values.monitoring.runbooks }}
            runbook_url: {{ . }}#metastorecertificateending
            {{- end }}
        - alert: MetaStoreBackupOverdue
          expr: time() - max by (namespace, name) (metastore_operator_backup_deadline_timestamp_seconds{job="{{ $job }}"}) > 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{ `"{{ $labels.namespace }}/{{ $labels.name }}: the next backup should have succeeded {{ $value | humanizeDuration }} ago"` }}
            {{- with $.Values.monitoring.runbooks }}
            runbook_url: {{ . }}#metastorebackupoverdue
            {{- end }}
{{- end }}
