# The chart's default values. For the defaults of the RelayCluster itself, run: kubectl explain relaycluster.spec

# As a subchart, it also accepts `enabled`, for the `condition` of the dependency, and `global`. It reads neither.

# One image contains all programs: operator, control-plane, relay-node, sealane and sealane-probe.
image:
  repository: sealane
  # Default: the chart's appVersion.
  tag: ""
  # An image digest (sha256:...). It takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Secrets with registry credentials, such as [{name: registry}]. They are used by the operator, and by the
  # RelayCluster that this chart creates.
  pullSecrets: []

# Who chooses the user id of the operator, the test and the RelayCluster that this chart creates. Fixed: they run as user
# and group 65532. Platform: the pods name no ids, so that OpenShift can assign them.
runAs: Fixed

# Labels for the objects of this chart, except extraObjects, and for the pods of the relay nodes and the control plane.
# The labels under app.kubernetes.io that the chart sets itself keep their values.
commonLabels: {}
# Further objects of the release, such as ExternalSecrets. Each is a mapping or a text, and is rendered as a template.
extraObjects: []

operator:
  # The number of operator pods. One is active, and the others wait for its Lease. Set 0 if the operator of another
  # release manages this release's RelayCluster.
  replicas: 2
  # Leader election is required with more than one replica.
  leaderElection: true
  # The namespaces to watch, each of which gets a Role. If empty, the operator watches all namespaces through a
  # ClusterRole, and must be the only Sealane operator in the Kubernetes cluster.
  namespaces: []
  # The listen address for /metrics, /livez and /readyz. Use "[::]:9090" on machines without IPv4.
  listen: 0.0.0.0:9090
  # The log format: text or json.
  logFormat: json
  # The log filter, in RUST_LOG syntax. If empty, the operator's default applies.
  logFilter: ""
  # The operator's OTLP collector, as https://host:4317. If empty, nothing is exported. For the mail itself, set
  # cluster.spec.telemetry, which has the same fields.
  otlpEndpoint: ""
  # grpc or http/protobuf. If empty, grpc.
  otlpProtocol: ""
  # gzip. If empty, requests are not compressed.
  otlpCompression: ""
  # Any of traces, metrics and logs. If empty, traces.
  otlpSignals: []
  # Secrets with header fields (key headers), the collector's CAs (ca.crt), and a client certificate (tls.crt, tls.key).
  otlpHeadersSecret: ""
  otlpCaSecret: ""
  otlpCertificateSecret: ""
  # The fraction of traces that is exported.
  sampleRatio: 1
  # More arguments for `operator run`.
  extraArgs: []
  resources:
    requests: { cpu: 50m, memory: 96Mi }
    limits: { memory: 256Mi }
  nodeSelector: {}
  tolerations: []
  # By default, the operator's pods prefer different machines.
  affinity: {}
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  serviceAccount:
    annotations: {}
  # A NetworkPolicy that blocks all connections to the operator, except to its metrics port.
  networkPolicy:
    enabled: true
    # Label selectors of the namespaces that may scrape metrics, such as [{matchLabels: {kubernetes.io/metadata.name:
    # monitoring}}]. The operator's own namespace is always allowed.
    metricsFrom: []

rbac:
  # Extends the ClusterRoles admin, edit and view to cover RelayClusters and RelayPolicies.
  aggregate: true
  # Lets the operator sign the certificates of `kubectl sealane`, and creates the ClusterRoles of its users. Default:
  # true, unless operator.namespaces is set and aggregate is false, as for a release without cluster-scoped objects.
  # kubectlPlugin: true

crds:
  # Refuses to install or upgrade if the CustomResourceDefinitions in the cluster differ from the chart's, because Helm
  # never upgrades them. See docs/kubernetes.md for how to upgrade them.
  check: true

# A RelayCluster to create with the operator. It is kept when the release is uninstalled: see docs/kubernetes.md.
cluster:
  enabled: false
  name: mail
  annotations: {}
  # See `kubectl explain relaycluster.spec`. relay.hostname is required. The image
  # defaults to the chart's. Omit relay.replicas if kubectl scale or a HorizontalPodAutoscaler will change it.
  spec:
    relay:
      hostname: ""
      # Lets pods log in with the token of their ServiceAccount: see docs/sidecar.md.
      # serviceAccountLogin: true
      # Without a certificate, the operator issues one that only your own applications can be made to trust.
      certificate:
        secretName: ""
        # In place of secretName, and with listeners.https:
        # acme: { email: postmaster@example.org, directory: "https://acme-v02.api.letsencrypt.org/directory" }
      # Port 443, for programs that send through the HTTP API: see docs/api-keys.md.
      # listeners: { https: true }
      # Any other field of the relay nodes' configuration: see docs/kubernetes-configuration.md.
      # config:
      #   systemRoots: true # also trust the CAs that podTemplate mounts at /etc/ssl/certs
      #   login:
      #     clientCa: { secretKeyRef: { name: client-ca, key: ca.crt } }
      # podTemplate:
      #   sidecars: [{ name: rspamd, image: "rspamd/rspamd:3.12" }]
    # Each control-plane volume has 10Gi by default. docs/growth.md says how long an outage that holds.
    # controlPlane: { storage: { size: 100Gi } }
    # ipFamilies: [IPv4, IPv6]
    # Scheduled backups to S3, or with claimName to a volume that you create: see docs/kubernetes-backup.md.
    # backup:
    #   schedule: "0 3 * * *"
    #   s3: { url: "s3://backups/mail", credentialsSecretRef: { name: mail-s3 } }
    #   passphraseSecretRef: { name: mail-backup-passphrase, key: passphrase }
    # A backup that a new cluster restores once, before it applies policies and starts relay nodes.
    # restore:
    #   backup: mail-0b7c9f8e-20260101T030000Z.sealane
    #   s3: { url: "s3://backups/mail", credentialsSecretRef: { name: mail-s3 } }
    #   passphraseSecretRef: { name: mail-backup-passphrase, key: passphrase }
    # The web console for a team: see docs/console.md.
    # console:
    #   url: https://mail-console.example.org
    #   certificate: { secretName: mail-console-tls }
    #   oidc:
    #     issuer: https://login.example.org/realms/staff
    #     clientId: sealane
    #     clientSecretRef: { name: mail-console-oidc, key: client-secret }
    #   roles: [{ group: mail-admins, role: admin }]

# The RelayPolicies of that RelayCluster, which say how it handles mail. If there are none, use `sealane policy apply`.
# An upgrade or a rollback applies all entries in one step, and removes the documents of those that have left this list.
# An uninstall leaves the whole policy in force.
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
  # A PodMonitor for the operator. For a RelayCluster's pods, set its spec.monitoring.podMonitor.
  podMonitor:
    enabled: false
    labels: {}
  # Alerts for the Prometheus operator.
  prometheusRule:
    enabled: false
    labels: {}
    # Alert thresholds. The first exceeds the longest retry.lifetime (5 days by default), so it fires only if messages
    # fail to expire. Lower it if all your next hops should always be reachable.
    queueOldestHours: 122
    queueMessages: 100000
    syncSeconds: 0.25
    # Where your people read the page trouble.md of the manual. Each alert's runbook_url adds its section.
    runbookUrl: docs/trouble.md
  # A ConfigMap with a Grafana dashboard, for the sidecar that collects those with this label.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"

# `helm test` starts a pod that sends a message through the relay nodes over TLS, and waits for its delivery. A
# temporary RelayPolicy accepts mail for one address in a domain that cannot exist. The test needs cluster.enabled and
# at least one entry in policies, because its RelayPolicy would otherwise replace a policy managed with `sealane
# policy`.
test:
  enabled: true
  domain: helm-test.invalid
  timeoutSeconds: 120
  # The address to which the test sends. Default: the first of the Service's ports 25, 587 and 465 that is on.
  relay: ""
  # The host and port at which relay nodes reach the test pod. Default: a Service created for the test.
  host: ""
  port: 2526
  resources:
    requests: { cpu: 20m, memory: 32Mi }
    limits: { memory: 64Mi }
