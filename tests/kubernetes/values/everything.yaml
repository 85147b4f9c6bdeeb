# Every option at once.
image:
  repository: registry.example:5000/mail/sealane
  digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
  pullPolicy: Always
  pullSecrets: [{ name: registry }]
operator:
  replicas: 3
  listen: "[::]:9191"
  logFormat: text
  logFilter: info,sealane=debug
  otlpEndpoint: http://collector.monitoring:4317
  extraArgs: [--allow-endpoint-override]
  nodeSelector: { kubernetes.io/os: linux }
  tolerations: [{ key: dedicated, operator: Equal, value: mail, effect: NoSchedule }]
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms: [{ matchExpressions: [{ key: mail, operator: Exists }] }]
  priorityClassName: system-cluster-critical
  podAnnotations: { example.org/a: b }
  podLabels: { example.org/c: d }
  serviceAccount: { annotations: { example.org/role: mail } }
  networkPolicy: { enabled: true, metricsFrom: [{ matchLabels: { kubernetes.io/metadata.name: monitoring } }] }
cluster:
  enabled: true
  name: mail
  annotations: { example.org/e: f }
  spec:
    relay:
      replicas: 4
      hostname: mx.example.org
      listeners: { mx: true, submission: true, submissions: false }
      certificate: { secretName: mx-tls }
      expose:
        type: LoadBalancer
        clientAddress: ProxyProtocol
        proxyProtocolFrom: [10.0.0.0/8, "2001:db8::/32"]
        annotations: { example.org/proxy: "true" }
        loadBalancerClass: example.org/lb
        loadBalancerSourceRanges: [192.0.2.0/24]
        nodePorts: { mx: 30025, submission: 30587 }
      config: { connections: 5000 }
      tolerations: [{ operator: Exists }]
    controlPlane:
      replicas: 5
      copies: 5
      shards: 32
      storage: { size: 50Gi, storageClassName: fast }
      onScaleDown: Retain
      config: { lease: 30s }
    certificates: { validityHours: 48, caValidityHours: 4800 }
    networkPolicy: { metricsFrom: [{ matchLabels: { kubernetes.io/metadata.name: monitoring } }] }
    monitoring: { podMonitor: true }
    telemetry: { otlpEndpoint: "http://collector.monitoring:4317", logFormat: text, logFilter: debug }
policies:
  - name: base
    order: 10
    documents:
      - { kind: Domain, name: example.org, recipients: any, route: { host: imap.example.org, port: 25 } }
  - name: apps
    documents:
      - { kind: Submitter, name: app, passwordVerifierSecretRef: { name: submitters, key: app }, senders: ["@example.org"] }
monitoring:
  podMonitor: { enabled: true, labels: { release: prometheus } }
  prometheusRule: { enabled: true, labels: { release: prometheus }, queueOldestHours: 0.5, queueMessages: 5, syncSeconds: 0.1 }
  dashboard: { enabled: true }
test:
  relay: mail-smtp.default.svc:25
  timeoutSeconds: 30
commonLabels: { team: mail }
extraObjects:
  - apiVersion: v1
    kind: ConfigMap
    metadata: { name: "{{ .Release.Name }}-extra", namespace: mail, labels: { app.kubernetes.io/part-of: sealane } }
