# A relay for the applications of one small Kubernetes node: helm install mail charts/sealane -n mail -f charts/sealane/values-small.yaml -f yours.yaml
# It keeps one copy of the queue, and takes no mail while a pod restarts. You must set the value that is marked "yours".

operator:
  replicas: 1

cluster:
  enabled: true
  spec:
    relay:
      hostname: relay.example.org # yours
      replicas: 1
      serviceAccountLogin: true
      listeners: { mx: false }
      expose: { type: ClusterIP, refuseTrustByAddress: true }
      bodyBudget: 128MiB
      resources:
        requests: { cpu: 50m, memory: 128Mi }
        limits: { memory: 384Mi }
    controlPlane:
      replicas: 1
      copies: 1
      shards: 2
      storage: { size: 5Gi }
      resources:
        requests: { cpu: 100m, memory: 256Mi }
        limits: { memory: 768Mi }
