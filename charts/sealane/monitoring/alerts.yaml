groups:
  - name: sealane-clusters
    rules:
      - alert: SealaneNotAvailable
        expr: max by (namespace, name) (sealane_operator_condition{condition="Available"}) < 1
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.name }} takes no mail"
          description: "Condition Available is not True. kubectl -n {{ $labels.namespace }} describe relaycluster {{ $labels.name }} says why; docs/conditions.md says what to do."
          runbook_url: "RUNBOOK_URL#a-relaycluster-is-not-available"
      - alert: SealaneQuorumNotHealthy
        expr: max by (namespace, name) (sealane_operator_condition{condition="QuorumHealthy"}) < 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "a control-plane node of {{ $labels.namespace }}/{{ $labels.name }} is not whole"
          description: "Condition QuorumHealthy is not True: the next failure may stop some of its mail. Upgrades and scaling wait."
          runbook_url: "RUNBOOK_URL#a-node-is-down"
      - alert: SealaneDegraded
        expr: max by (namespace, name) (sealane_operator_condition{condition="Degraded"}) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.name }} needs somebody"
          description: "Condition Degraded: its message says what is wrong and what to do."
          runbook_url: "RUNBOOK_URL#a-relaycluster-is-degraded"
      - alert: SealaneCertificatesNotReady
        expr: max by (namespace, name) (sealane_operator_condition{condition="CertificatesReady"}) == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "a certificate of {{ $labels.namespace }}/{{ $labels.name }} is missing, or ends soon and was not renewed"
          description: "Condition CertificatesReady: its message names the Secret."
          runbook_url: "RUNBOOK_URL#the-operator-lacks-a-certificate"
      - alert: SealaneBackupFailed
        expr: max by (namespace, name) (sealane_operator_condition{condition="BackupSucceeded"}) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the last backup of {{ $labels.namespace }}/{{ $labels.name }} failed, or does not start"
          description: "Condition BackupSucceeded: its message gives the cause, and the time of the last successful backup."
          runbook_url: "RUNBOOK_URL#a-backup-job-fails"
      - alert: SealanePolicyNotSynced
        expr: max by (namespace, name) (sealane_operator_condition{condition="PolicySynced"}) == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "RelayPolicies of {{ $labels.namespace }}/{{ $labels.name }} are not live"
          description: "Condition PolicySynced: two of them conflict, one is not valid, or the control plane does not answer. What was live stays live."
          runbook_url: "RUNBOOK_URL#a-relaypolicy-is-not-in-force"
  - name: sealane-operator
    rules:
      - alert: SealaneNoOperator
        # Where nobody ever read an operator's metrics this says nothing.
        expr: (sum(sealane_operator_leader) or vector(0)) < 1 and on () count(last_over_time(sealane_operator_leader[7d])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "no operator acts"
          description: "Mail flows without it, but nothing is scaled, upgraded or mended, and certificates are not renewed."
          runbook_url: "RUNBOOK_URL#no-operator-runs"
      - alert: SealaneOperatorFails
        expr: sum(increase(sealane_operator_passes_total{outcome="failed"}[15m])) > 10
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the operator's passes fail"
          description: "Its log says why: often a permission, or an API server that does not answer."
          runbook_url: "RUNBOOK_URL#the-operator-fails"
  - name: sealane-queue
    rules:
      - alert: SealaneShardWithoutLeader
        expr: >-
          count by (namespace, sealane_io_cluster) (count by (namespace, sealane_io_cluster, shard) (sealane_shard_leader))
          - sum by (namespace, sealane_io_cluster) (sealane_shard_leader) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} queue shards of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} have no leader"
          description: "Their mail waits until a majority of their copies is back. `sealane cluster status` names them."
          runbook_url: "RUNBOOK_URL#there-is-no-quorum"
      - alert: SealaneReplicasNotInSync
        expr: sum by (namespace, sealane_io_cluster) (sealane_replicas_out_of_sync) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} replicas of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} are not in sync"
          description: "Their leaders do not count them, so the next failure may stop mail. `sealane doctor` names the node and the cause."
          runbook_url: "RUNBOOK_URL#a-replica-is-not-in-sync"
      - alert: SealaneQueueOld
        expr: max by (namespace, sealane_io_cluster) (sealane_queue_oldest_age_seconds) > QUEUE_OLDEST_SECONDS
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the oldest message of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} waits for {{ $value | humanizeDuration }}"
          description: "`sealane queue list` shows what waits and the last reply of its next hop."
          runbook_url: "RUNBOOK_URL#mail-does-not-expire"
      - alert: SealaneQueueLong
        expr: sum by (namespace, sealane_io_cluster) (sealane_queue_depth) > QUEUE_MESSAGES
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} messages wait in {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }}"
          description: "`sealane queue list --destination DOMAIN` shows for whom."
          runbook_url: "RUNBOOK_URL#the-queue-is-long"
      - alert: SealaneWatchedDestinationWaits
        expr: max by (namespace, sealane_io_cluster, destination) (sealane_watched_oldest_age_seconds) > 1800
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "mail of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} for {{ $labels.destination }} waits for {{ $value | humanizeDuration }}"
          description: "The Destination document has watch: true. `sealane queue list --destination DOMAIN` shows the last reply of its next hop."
          runbook_url: "RUNBOOK_URL#a-watched-destination-takes-no-mail"
      - alert: SealaneMailRefusedForOurSake
        expr: sum by (namespace, sealane_io_cluster, reason) (rate(sealane_relay_refused_total{reason=~"queue|resources|policy"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} puts mail off: {{ $labels.reason }}"
          description: "queue: the control plane cannot take it in time. resources: no memory or disk. policy: a relay node has none yet. Clients try again."
          runbook_url: "RUNBOOK_URL#the-cluster-takes-no-mail"
      - alert: SealaneVolumeFull
        expr: sum by (namespace, sealane_io_cluster) (sealane_disk_full) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} volumes of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} are nearly full"
          description: "They take no new mail; when a majority is full, it hears 452. Raise spec.controlPlane.storage.size, or look with `sealane queue list` at what fills them."
          runbook_url: "RUNBOOK_URL#the-disk-is-full"
      - alert: SealaneUnknownOutcomes
        expr: sum by (namespace, sealane_io_cluster) (increase(sealane_relay_unknown_outcomes_total[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "sessions of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} were closed without a reply"
          description: "Nobody knew in time whether the message is durable. Clients send it again; it may come twice."
          runbook_url: "RUNBOOK_URL#clients-get-no-reply"
      - alert: SealaneTlsPutsMailOff
        expr: >-
          sum by (namespace, sealane_io_cluster) (rate(sealane_delivery_recipients_total{outcome!="Delivered", tls_caused="Yes"}[15m]))
          > 0.2 * sum by (namespace, sealane_io_cluster) (rate(sealane_delivery_recipients_total[15m]))
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "TLS of next hops puts off much mail of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }}"
          description: "`sealane queue list` shows the last reply of each. The level of a Destination may ask for more than the next hop has."
          runbook_url: "RUNBOOK_URL#tls-defers-much-mail"
      - alert: SealaneSyncSlow
        expr: histogram_quantile(0.99, sum by (namespace, pod, le) (rate(sealane_store_sync_seconds_bucket[10m]))) > SYNC_SECONDS
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the volume of {{ $labels.namespace }}/{{ $labels.pod }} is slow to sync"
          description: "One sync in a hundred takes {{ $value }} s. Every 250 waits for one."
          runbook_url: "RUNBOOK_URL#a-disk-is-slow"
      - alert: SealaneIdentityExpires
        expr: sealane_certificate_not_after_seconds{certificate=~"identity|ca"} - time() < 7 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "the {{ $labels.certificate }} certificate of {{ $labels.namespace }}/{{ $labels.pod }} expires within a week"
          description: "After that, the process can open no connection to the cluster. Run `sealane doctor`, and renew it."
          runbook_url: "RUNBOOK_URL#an-identity-expires"
      - alert: SealaneClockWrong
        expr: abs(sealane_clock_wrong_milliseconds) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the clock of {{ $labels.namespace }}/{{ $labels.pod }} is off by {{ $value }} ms"
          description: "The node goes by the clocks of the others or, after a jump, by its old time. Run `sealane doctor`."
          runbook_url: "RUNBOOK_URL#a-clock-is-wrong"
      - alert: SealaneWatchdogFound
        expr: sum by (namespace, sealane_io_cluster, kind) (increase(sealane_watchdog_findings_total[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "messages in {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} that nobody looked after: {{ $labels.kind }}"
          description: "They were taken care of. It should never happen and is worth a report."
          runbook_url: "RUNBOOK_URL#the-watchdog-has-found-mail"
  # What `sealane doctor` would find.
  - name: sealane-findings
    rules:
      - alert: SealaneRouteFails
        expr: max by (namespace, sealane_io_cluster) (sealane_routes_failing) > 0
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "a smart host or mailbox server of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} fails"
          description: "It has no address, is unreachable, refuses the login or fails the TLS level. `sealane doctor` says which."
          runbook_url: "RUNBOOK_URL#a-route-fails"
      - alert: SealaneRouteCertificateExpires
        expr: max by (namespace, sealane_io_cluster) (sealane_routes_expiring) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the certificate of a next hop of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} is about to expire"
          description: "After that, its mail is deferred. `sealane doctor` names the server and the date."
          runbook_url: "RUNBOOK_URL#the-certificate-of-a-next-hop-expires"
      - alert: SealaneMailOverdue
        expr: sum by (namespace, sealane_io_cluster, cause) (sealane_queue_overdue_messages) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} messages of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} stay deferred: {{ $labels.cause }}"
          description: "They are for a served domain or the smart host, or the cause lies with this site. `sealane queue summary` shows the replies."
          runbook_url: "RUNBOOK_URL#mail-stays-deferred"
      - alert: SealaneServiceFails
        expr: max by (namespace, sealane_io_cluster, service) (sealane_relay_failing_services) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "a {{ $labels.service }} of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} fails"
          description: "Mail that needs it is deferred, or passes unchecked. `sealane doctor` names it."
          runbook_url: "RUNBOOK_URL#a-hook-a-directory-or-a-callout-fails"
      - alert: SealaneMailHeld
        expr: sum by (namespace, sealane_io_cluster, cause) (sealane_queue_held_messages{cause!="bounce"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} held messages of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} need a decision: {{ $labels.cause }}"
          description: "cluster: Sealane has held them itself. expiring: a rule or a person has, and they are about to expire."
          runbook_url: "RUNBOOK_URL#mail-is-held"
      - alert: SealaneBounceHeld
        expr: sum by (namespace, sealane_io_cluster) (sealane_queue_held_messages{cause="bounce"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} bounces of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} cannot be delivered"
          description: "Their senders are in a served domain, and believe that their mail has arrived."
          runbook_url: "RUNBOOK_URL#a-bounce-cannot-be-delivered"
      # increase() would miss the first bounces, with which their series begins.
      - record: sealane:recipients:increase1h
        expr: >-
          sum by (namespace, sealane_io_cluster, submitter, provider, outcome) (
            (increase(sealane_submitter_recipients_total[1h]) and sealane_submitter_recipients_total offset 1h)
            or sealane_submitter_recipients_total
            or (increase(sealane_delivery_provider_recipients_total[1h]) and sealane_delivery_provider_recipients_total offset 1h)
            or sealane_delivery_provider_recipients_total
          )
      - alert: SealaneBounceSurge
        expr: >-
          sum without (outcome) (sealane:recipients:increase1h{outcome="bounced"}) >= 10
          > sum without (outcome) (sealane:recipients:increase1h{outcome=~"bounced|delivered"}) / 4
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "much mail of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} bounces: {{ $labels.submitter }}{{ $labels.provider }}"
          description: "More than a quarter of the recipients of this submitter or at this provider have bounced in the last hour."
          runbook_url: "RUNBOOK_URL#much-mail-bounces"
      - alert: SealaneBrakeOn
        expr: max by (namespace, sealane_io_cluster) (sealane_brakes_on) > 0 or sum by (namespace, sealane_io_cluster) (sealane_brake_held_messages) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} holds the mail of a login that has exceeded its limit"
          description: "Its password may be stolen. `sealane queue brakes` names the login."
          runbook_url: "RUNBOOK_URL#a-brake-has-tripped"
      - alert: SealaneBackupOverdue
        expr: min by (namespace, sealane_io_cluster) (sealane_backup_overdue) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} has no recent backup"
          description: "The latest backup has failed, or the newest is older than maxBackupAge."
          runbook_url: "RUNBOOK_URL#there-is-no-recent-backup"
      - alert: SealaneCertificateExpires
        expr: sealane_certificate_not_after_seconds{certificate!~"identity|ca"} - time() < 7 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "the {{ $labels.certificate }} certificate of {{ $labels.namespace }}/{{ $labels.pod }} expires within a week"
          description: "After that, peers that check it refuse the connection."
          runbook_url: "RUNBOOK_URL#a-certificate-expires"
      - alert: SealaneClientIdentityExpires
        expr: max by (namespace, sealane_io_cluster) (sealane_identities_expiring) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the identity of a client of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} is about to expire"
          description: "A person or a program still uses it. `sealane doctor` names it."
          runbook_url: "RUNBOOK_URL#the-identity-of-a-client-expires"
      - alert: SealanePolicyExpires
        expr: max by (namespace, sealane_io_cluster) (sealane_policy_expiring) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "a certificate or key in the policy of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} expires within 30 days"
          description: "After that, mail that needs it is refused or loses its protection. `sealane keys list` shows the dates."
          runbook_url: "RUNBOOK_URL#a-key-in-the-policy-expires"
      - alert: SealaneAcmeFails
        expr: max by (namespace, sealane_io_cluster) (sealane_relay_acme_failed_orders + sealane_relay_acme_missing_names) > 0
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "the CA does not issue the certificate of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }}"
          description: "An order has failed, or lacks a name. `sealane certificate show` has the error of the CA."
          runbook_url: "RUNBOOK_URL#an-acme-order-fails"
      - alert: SealaneWebhookFails
        expr: max by (namespace, sealane_io_cluster, webhook) (sealane_webhook_oldest_age_seconds) > 600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the webhook {{ $labels.webhook }} of {{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} takes no events"
          description: "They are retried for three days. `sealane webhook list` shows the error."
          runbook_url: "RUNBOOK_URL#a-webhook-fails"
      - alert: SealaneProtectionBug
        expr: sum by (namespace, sealane_io_cluster) (increase(sealane_protection_bugs_total[1h])) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.sealane_io_cluster }} has stopped mail that was about to leave unencrypted"
          description: "The mail is deferred, and nothing has leaked. This is a bug in Sealane."
          runbook_url: "RUNBOOK_URL#required-encryption-has-stopped-mail"
