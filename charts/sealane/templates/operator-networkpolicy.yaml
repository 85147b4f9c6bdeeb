{{- if .Values.operator.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "sealane.operator" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "sealane.operatorLabels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "sealane.operatorSelector" . | nindent 6 }}
  # Egress is not restricted, because the API server's address differs between clusters.
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { protocol: TCP, port: metrics }
      from:
        - podSelector: {}
        {{- range .Values.operator.networkPolicy.metricsFrom }}
        - namespaceSelector: {{- toYaml . | nindent 12 }}
        {{- end }}
{{- end }}
