{{- /* Enforces `spec.deletionProtection` of all clusters (docs/decisions/0083-deletion-protection.md). The policies are installed with the
CRDs, and remain with them. The operator tests each with a dry run, and recognizes the words `has deletionProtection`. */}}
{{- if and .Values.crds.create (dig "deletionPolicies" true .Values.crds) }}
{{- range $target, $cluster := dict "cluster" "oldObject" "namespace" "params" }}
{{- $own := printf "%s-%s-%s-deletion" $.Release.Namespace (include "metastore-operator.name" $) $target }}
{{- $names := list $own }}
{{- /* Helm cannot take over the policies that an earlier release has left, but it deletes what has the name of a hook. So each becomes a
hook that runs when those of this release exist. Without access to Kubernetes, `lookup` finds nothing. */}}
{{- range (lookup "admissionregistration.k8s.io/v1" "ValidatingAdmissionPolicy" "" "").items }}
{{- $isOfChart := eq (dig "metadata" "labels" "app.kubernetes.io/name" "" .) $.Chart.Name }}
{{- $release := dig "metadata" "annotations" "meta.helm.sh/release-name" "" . }}
{{- if and $isOfChart $release (hasSuffix (printf "-%s-deletion" $target) .metadata.name) (ne .metadata.name $own) }}
{{- $names = append $names .metadata.name }}
{{- end }}
{{- end }}
{{- range $name := $names }}
{{- $annotations := "{ helm.sh/resource-policy: keep }" }}
{{- if ne $name $own }}
{{- $annotations = toJson (dict "helm.sh/hook" "post-install,post-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded") }}
{{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "metastore-operator.labels" $ | nindent 4 }}
  annotations: {{ $annotations }}
spec:
  {{- if eq $target "namespace" }}
  # Otherwise no namespace could be deleted without the CRD.
  failurePolicy: Ignore
  paramKind: { apiVersion: metastore.io/v1alpha1, kind: MetaStoreCluster }
  {{- end }}
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      {{- if eq $target "namespace" }}
      - { apiGroups: [""], apiVersions: [v1], resources: [namespaces], operations: [DELETE], scope: "*" }
      {{- else }}
      - { apiGroups: [metastore.io], apiVersions: ["*"], resources: [metastoreclusters], operations: [DELETE], scope: "*" }
      {{- end }}
      - { apiGroups: [metastore.io], apiVersions: ["*"], resources: [metastoreclusters/status], operations: [UPDATE], scope: "*" }
  matchConditions:
    - name: deletion-or-probe
      expression: >-
        request.operation == 'DELETE' ||
        request.dryRun && has(request.options.fieldManager) && request.options.fieldManager == 'probe-{{ $target }}-deletion'
  validations:
    - expression: "!has({{ $cluster }}.spec.deletionProtection) || !{{ $cluster }}.spec.deletionProtection"
      messageExpression: >-
        'the MetaStoreCluster ' + {{ $cluster }}.metadata.name + ' has deletionProtection: set spec.deletionProtection to false first'
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "metastore-operator.labels" $ | nindent 4 }}
  annotations: {{ $annotations }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
  {{- if eq $target "namespace" }}
  # All clusters in the namespace of the request.
  paramRef: { selector: {}, parameterNotFoundAction: Allow }
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
