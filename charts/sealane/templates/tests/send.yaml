{{- $listener := include "sealane.testListener" . }}
{{- if $listener }}
{{- $port := get (dict "mx" 25 "submission" 587 "submissions" 465) $listener }}
{{- $expose := .Values.cluster.spec.relay.expose | default dict }}
{{- $name := include "sealane.test" . }}
{{- $host := .Values.test.host | default (printf "%s.%s.svc" $name .Release.Namespace) }}
{{- /* Hooks run in the order of their weight. Their objects are deleted if the test passes, and kept for inspection if it fails. */}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "sealane.chartLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-10"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  selector: {{- include "sealane.testSelector" . | nindent 4 }}
  publishNotReadyAddresses: true
  ports:
    - { name: smtp, port: {{ .Values.test.port }}, targetPort: smtp, protocol: TCP }
{{- if ne $listener "mx" }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "sealane.chartLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-10"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
stringData: { password: {{ randAlphaNum 32 | quote }} }
{{- end }}
---
apiVersion: sealane.io/v1alpha1
kind: RelayPolicy
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "sealane.chartLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  clusterRef: { name: {{ .Values.cluster.name | quote }} }
  documents:
    - kind: Domain
      name: {{ .Values.test.domain | quote }}
      recipients: [probe]
    {{- if ne $listener "mx" }}
    - kind: Submitter
      name: probe@{{ .Values.test.domain }}
      passwordSecretRef: { name: {{ $name }}, key: password }
      senders: [probe@{{ .Values.test.domain }}]
    {{- end }}
    - kind: Destination
      name: {{ .Values.test.domain | quote }}
      route: { host: {{ $host | quote }}, port: {{ .Values.test.port }} }
      # The test pod has a self-signed certificate, so require encryption but not verification.
      tls: { level: encrypt }
      retry: { delays: [2s, 2s, 5s, 10s, 30s], lifetime: {{ .Values.test.timeoutSeconds }}s, tlsLifetime: {{ .Values.test.timeoutSeconds }}s }
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "sealane.testSelector" . | nindent 4 }}
    {{- include "sealane.chartLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  activeDeadlineSeconds: {{ add .Values.test.timeoutSeconds 60 }}
  securityContext: {{- include "sealane.podSecurity" . | nindent 4 }}
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
    - name: probe
      image: {{ include "sealane.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [/usr/local/bin/sealane-probe]
      args:
        - --relay={{ .Values.test.relay | default (printf "%s-smtp.%s.svc:%d" .Values.cluster.name .Release.Namespace $port) }}
        - --to=probe@{{ .Values.test.domain }}
        - --listen=0.0.0.0:{{ .Values.test.port }}
        - --timeout={{ .Values.test.timeoutSeconds }}
        {{- if eq $listener "submissions" }}
        - --implicit-tls
        {{- end }}
        {{- if and (eq $expose.clientAddress "ProxyProtocol") (not .Values.test.relay) }}
        - --may-be-proxy
        {{- end }}
      {{- if ne $listener "mx" }}
      env:
        - { name: SEALANE_PROBE_PASSWORD, valueFrom: { secretKeyRef: { name: {{ $name }}, key: password } } }
      {{- end }}
      ports:
        - { name: smtp, containerPort: {{ .Values.test.port }}, protocol: TCP }
      resources: {{- toYaml .Values.test.resources | nindent 8 }}
      readinessProbe:
        tcpSocket: { port: smtp }
        periodSeconds: 2
      livenessProbe:
        tcpSocket: { port: smtp }
        initialDelaySeconds: 10
        periodSeconds: 10
      securityContext: {{- include "sealane.containerSecurity" . | nindent 8 }}
      terminationMessagePolicy: FallbackToLogsOnError
      volumeMounts:
        - { name: tmp, mountPath: /tmp }
  volumes:
    - name: tmp
      emptyDir: { medium: Memory, sizeLimit: 16Mi }
{{- end }}
