apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "sealane.operator" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "sealane.operatorLabels" . | nindent 4 }}
spec:
  replicas: {{ .Values.operator.replicas }}
  selector:
    matchLabels: {{- include "sealane.operatorSelector" . | nindent 6 }}
  strategy:
    {{- if .Values.operator.leaderElection }}
    type: RollingUpdate
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
    {{- else }}
    # Without leader election, two operators must never run at once.
    type: Recreate
    {{- end }}
  template:
    metadata:
      labels:
        {{- with .Values.operator.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- include "sealane.operatorLabels" . | nindent 8 }}
      {{- with .Values.operator.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "sealane.operator" . }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext: {{- include "sealane.podSecurity" . | nindent 8 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      {{- with .Values.operator.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if .Values.operator.affinity }}
      affinity: {{- toYaml .Values.operator.affinity | nindent 8 }}
      {{- else }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "sealane.operatorSelector" . | nindent 20 }}
      {{- end }}
      containers:
        - name: operator
          image: {{ include "sealane.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/operator]
          args:
            - run
            - --metrics-listen={{ .Values.operator.listen }}
            {{- if .Values.operator.leaderElection }}
            - --leader-election={{ .Release.Namespace }}/{{ include "sealane.operator" . }}
            {{- end }}
            {{- with .Values.operator.namespaces }}
            - --namespace={{ join "," . }}
            {{- end }}
            - --log-format={{ .Values.operator.logFormat | default "json" }}
            {{- with .Values.operator.logFilter }}
            - --log-filter={{ . }}
            {{- end }}
            {{- with .Values.operator.otlpEndpoint }}
            - --otlp-endpoint={{ . }}
            {{- end }}
            {{- range .Values.operator.extraArgs }}
            - {{ . | quote }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            {{- if .Values.operator.otlpEndpoint }}
            {{- with include "sealane.otlpEnv" .Values.operator | trim }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- end }}
            {{- if include "sealane.kubectlPlugin" . }}
            - { name: SEALANE_SIGN_USER_CERTIFICATES, value: "true" }
            {{- end }}
          ports:
            - { name: metrics, containerPort: {{ splitList ":" .Values.operator.listen | last | int }}, protocol: TCP }
          resources: {{- toYaml .Values.operator.resources | nindent 12 }}
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            failureThreshold: 30
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 3
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 3
          securityContext: {{- include "sealane.containerSecurity" . | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - { name: tmp, mountPath: /tmp }
            {{- if or .Values.operator.otlpCaSecret .Values.operator.otlpCertificateSecret }}
            - { name: otlp, mountPath: /etc/sealane/otlp, readOnly: true }
            {{- end }}
      volumes:
        {{- if or .Values.operator.otlpCaSecret .Values.operator.otlpCertificateSecret }}
        {{- include "sealane.otlpVolume" .Values.operator | nindent 8 }}
        {{- end }}
        # The operator's private key is briefly written here, so keep it off the disk.
        - name: tmp
          emptyDir: { medium: Memory, sizeLimit: 4Mi }
