{{- if .Values.cluster.enabled }}
{{- $namespaces := .Values.operator.namespaces }}
{{- if and $namespaces (gt (int .Values.operator.replicas) 0) (not (has .Release.Namespace $namespaces)) }}
{{- fail (printf "operator.namespaces: the RelayCluster would be in %s, which this operator does not watch: add it, or leave the list empty for all namespaces" .Release.Namespace) }}
{{- end }}
{{- $spec := deepCopy .Values.cluster.spec }}
{{- if not $spec.image }}
{{- $_ := set $spec "image" (include "sealane.image" .) }}
{{- $_ := set $spec "imagePullPolicy" ($spec.imagePullPolicy | default .Values.image.pullPolicy) }}
{{- end }}
{{- if and .Values.image.pullSecrets (not $spec.imagePullSecrets) }}
{{- $_ := set $spec "imagePullSecrets" .Values.image.pullSecrets }}
{{- end }}
{{- if and (eq (.Values.runAs | default "Fixed") "Platform") (not $spec.runAs) }}
{{- $_ := set $spec "runAs" "Platform" }}
{{- end }}
{{- with $spec.relay.certificate }}
{{- if not .secretName }}
{{- $_ := unset . "secretName" }}
{{- end }}
{{- end }}
{{- $trusted := include "sealane.trustedByLostAddress" . }}
{{- if and $trusted $spec.relay.expose.refuseTrustByAddress }}
{{- fail (printf "%s: trusts clients by their address, which clientAddress Lost hides, and refuseTrustByAddress is set. Let them log in, with serviceAccounts or a password" $trusted) }}
{{- end }}
{{- $labels := include "sealane.commonLabels" . | fromYaml }}
{{- range $part := $labels | empty | ternary list (list "relay" "controlPlane") }}
{{- $settings := get $spec $part | default dict }}
{{- $_ := set $settings "podLabels" (merge ($settings.podLabels | default dict) $labels) }}
{{- $_ := set $spec $part $settings }}
{{- end }}
{{- if and .Values.policies .Values.crds.check }}
{{- $_ := set $spec "policyDigest" (include "sealane.policyDigest" .) }}
{{- end }}
apiVersion: sealane.io/v1alpha1
kind: RelayCluster
metadata:
  name: {{ .Values.cluster.name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "sealane.chartLabels" . | nindent 4 }}
  annotations:
    # Uninstalling must not stop mail. To stop it, delete the RelayCluster.
    helm.sh/resource-policy: keep
    {{- with .Values.cluster.annotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}
