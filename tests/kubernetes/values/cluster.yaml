# The minimal values that create a RelayCluster.
cluster:
  enabled: true
  spec:
    relay:
      hostname: mx.example.org
      certificate: { secretName: mx-tls }
policies:
  - name: base
    documents:
      - { kind: Domain, name: example.org, recipients: any, route: { host: imap.example.org, port: 25 } }
