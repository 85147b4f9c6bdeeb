# Values of the chart. What is not set here is a default of the RelayCluster: kubectl explain relaycluster.spec

# The image has all programs: operator, control-plane, relay-node, sealane, sealane-probe.
image:
  repository: sealane
  # Default: the chart's appVersion.
  tag: ""
  # sha256:...; wins over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of Secrets with credentials for the registry, such as [{name: registry}]. The operator and a cluster that is made
  # from these values use them.
  pullSecrets: []

operator:
  # One of them acts; the others wait for its Lease. 0: the operator of another release looks after this one's RelayCluster.
  replicas: 2
  # Needed with more than one replica.
  leaderElection: true
  # Namespaces that it looks after, each with a Role of its own. Empty: all of them, by a ClusterRole; then it has to be the only
  # operator.
  namespaces: []
  # Where it serves /metrics, /livez and /readyz. On machines without IPv4: "[::]:9090".
  listen: 0.0.0.0:9090
  # text or json.
  logFormat: json
  # As in RUST_LOG. Default: the operator's own.
  logFilter: ""
  # http://host:4317 of an OTLP collector. Default: no traces.
  otlpEndpoint: ""
  # More arguments for `operator run`.
  extraArgs: []
  resources:
    requests: { cpu: 50m, memory: 96Mi }
    limits: { memory: 256Mi }
  nodeSelector: {}
  tolerations: []
  # Default: its pods on different machines where that is possible.
  affinity: {}
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  serviceAccount:
    annotations: {}
  # Lets nobody connect to the operator but for its metrics, and these only from the namespaces that metricsFrom names.
  networkPolicy:
    enabled: true
    # Label selectors of namespaces, such as [{matchLabels: {kubernetes.io/metadata.name: monitoring}}]. Its own namespace
    # always may.
    metricsFrom: []

rbac:
  # Who may edit or view a namespace (ClusterRoles admin, edit, view) may do so with RelayClusters and RelayPolicies.
  aggregate: true

crds:
  # Refuse to install or upgrade when the CustomResourceDefinitions in the cluster are not those of this chart: Helm installs
  # them but never upgrades them. How: docs/kubernetes.md, "Upgrade".
  check: true

# A RelayCluster, made together with the operator. It stays when the release is uninstalled: see docs/kubernetes.md.
cluster:
  enabled: false
  name: mail
  annotations: {}
  # As in `kubectl explain relaycluster.spec`. Needed: relay.hostname and relay.certificate.secretName. The image is this chart's
  # unless it is set here. Leave relay.replicas out if kubectl scale or a HorizontalPodAutoscaler is to change it.
  spec:
    relay:
      hostname: ""
      certificate:
        secretName: ""

# RelayPolicies of that RelayCluster: what it does with mail. Without any, `sealane policy apply` manages the policy. Like the
# RelayCluster they stay when the release is uninstalled, and also when they are taken out here: then delete them with
# `kubectl delete relaypolicy NAME`. (Going one by one they would each time leave a policy with a part missing.)
policies: []
#  - name: base
#    documents:
#      - kind: Domain
#        name: example.org
#        recipients: any
#        route: { host: imap.example.org, port: 25 }
#      - kind: Submitter
#        name: app
#        passwordVerifierSecretRef: { name: submitters, key: app }
#        senders: ["@example.org"]
#        from: strict

monitoring:
  # A PodMonitor for the operator. Those of a RelayCluster: spec.monitoring.podMonitor.
  podMonitor:
    enabled: false
    labels: {}
  # Alerts for the Prometheus operator.
  prometheusRule:
    enabled: false
    labels: {}
    # Thresholds. The first is above the longest retry.lifetime (5 days, if a policy does not say another): older means that expiry does
    # not work. Less is of use where all mail has next hops that should always answer.
    queueOldestHours: 122
    queueMessages: 100000
    syncSeconds: 0.25
  # A ConfigMap with a Grafana dashboard, for the sidecar that collects those with this label.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"

# `helm test`: a pod sends a message through the relay nodes, over TLS, and waits until it comes out again. For that time a
# RelayPolicy takes mail for one address of one domain that cannot exist. Only with cluster.enabled and at least one policy here:
# a RelayPolicy would replace what `sealane policy` manages.
test:
  enabled: true
  domain: helm-test.invalid
  timeoutSeconds: 120
  # Where it sends to. Default: the MX listener of the RelayCluster's Service.
  relay: ""
  # Where mail comes out: host and port under which relay nodes reach the pod. Default: a Service of its own.
  host: ""
  port: 2526
  resources:
    requests: { cpu: 20m, memory: 32Mi }
    limits: { memory: 64Mi }
