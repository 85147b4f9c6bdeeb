{{- if .Values.monitoring.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "sealane.operator" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "sealane.operatorLabels" . | nindent 4 }}
    {{- with .Values.monitoring.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "sealane.operatorSelector" . | nindent 6 }}
  podMetricsEndpoints:
    # The metrics' labels name a RelayCluster, and must not be overwritten by those of the operator's pod.
    - { port: metrics, path: /metrics, honorLabels: true }
---
{{- end }}
{{- if .Values.monitoring.prometheusRule.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "sealane.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "sealane.chartLabels" . | nindent 4 }}
    {{- with .Values.monitoring.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $rule := .Values.monitoring.prometheusRule }}
  {{- $text := .Files.Get "monitoring/alerts.yaml" }}
  {{- $text = $text | replace "QUEUE_OLDEST_SECONDS" (mulf $rule.queueOldestHours 3600 | int | toString) }}
  {{- $text = $text | replace "QUEUE_MESSAGES" ($rule.queueMessages | int | toString) }}
  {{- $text = $text | replace "SYNC_SECONDS" (toString $rule.syncSeconds) }}
  {{- $text = $text | replace "RUNBOOK_URL" ($rule.runbookUrl | default "docs/trouble.md") }}
  {{- $text | nindent 2 }}
---
{{- end }}
{{- if .Values.monitoring.dashboard.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "sealane.name" . }}-dashboard
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "sealane.chartLabels" . | nindent 4 }}
    {{- with .Values.monitoring.dashboard.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
data:
  sealane.json: |- {{- .Files.Get "monitoring/dashboard.json" | nindent 4 }}
{{- end }}
