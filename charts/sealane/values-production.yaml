# A starting point for production: helm install mail charts/sealane -n mail -f charts/sealane/values-production.yaml -f yours.yaml
# You must set the values that are marked "yours".

operator:
  replicas: 2
  networkPolicy:
    metricsFrom:
      - matchLabels: { kubernetes.io/metadata.name: monitoring }

cluster:
  enabled: true
  name: mail
  spec:
    relay:
      hostname: mx.example.org # yours: the name in your MX records and reverse DNS
      certificate:
        secretName: mx-tls # yours: kubernetes.io/tls, valid for that name
      expose:
        type: LoadBalancer
        clientAddress: Local
        refuseTrustByAddress: true # takes effect if you change clientAddress to Lost
      bodyBudget: 1GiB
      drainSeconds: 120
      autoscaling: { minReplicas: 3, maxReplicas: 12, targetCPUPercent: 60 }
      resources:
        requests: { cpu: "1", memory: 1Gi }
        limits: { memory: 2Gi }
    controlPlane:
      replicas: 3
      copies: 3
      shards: 16
      storage:
        size: 100Gi
        # storageClassName: yours: local or replicated block storage that honours fsync
      spread: Required # no two control-plane pods share a machine
      # priorityClassName: yours: a class whose pods are evicted last
      resources:
        requests: { cpu: "2", memory: 4Gi }
        limits: { memory: 8Gi }
    networkPolicy:
      enabled: true
      metricsFrom:
        - matchLabels: { kubernetes.io/metadata.name: monitoring }
    monitoring:
      podMonitor: true

monitoring:
  podMonitor: { enabled: true }
  prometheusRule: { enabled: true }
  dashboard: { enabled: true }
