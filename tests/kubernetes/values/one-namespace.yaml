# A minimal single operator that watches two namespaces.
operator:
  replicas: 1
  leaderElection: false
  namespaces: [default, mail]
  networkPolicy: { enabled: false }
rbac: { aggregate: false }
