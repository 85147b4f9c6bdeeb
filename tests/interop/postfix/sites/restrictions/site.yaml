# A gateway with restrictions that need DNS, with limits, and with the rarer types of tables.
hosts: [store.town.example]
records: |
  remote.example. A 203.0.113.1
  spam.example. A 203.0.113.1
  news.spam.example. A 203.0.113.1
  later.example. A 203.0.113.1
  null.example. MX 0 .
  *.113.0.203.in-addr.arpa. PTR client.remote.example.
  client.remote.example. A 203.0.113.1
  client.remote.example. A 203.0.113.2
  client.remote.example. A 203.0.113.3
  client.remote.example. A 203.0.113.4
  2.113.0.203.deny.list.example. A 127.0.0.2
  3.113.0.203.deny.list.example. A 127.0.0.2
  3.113.0.203.allow.list.example. A 127.0.0.2
  4.113.0.203.deny.list.example. A 127.0.0.4
  6.113.0.203.in-addr.arpa. PTR six.dialup.example.
  six.dialup.example. A 203.0.113.6
  _dmarc.bank.example. TXT "v=DMARC1; p=reject"
setup: postmap btree:clients cdb:helo lmdb:senders
clients:
  - &in { to: ann@town.example }
  - &clerk { client: 10.4.0.7, to: you@remote.example }
cases:
  - <<: *in
    shows: [at store]
    covers: [table file, table static, permit_auth_destination, smtpd_policy_service_default_action]
  - { to: you@remote.example, shows: [refused] }
  - { to: ann@sub.town.example, shows: [refused], covers: [parent_domain_matches_subdomains] }
  - { <<: *in, header: "From: info@bank.example", shows: [at store] }
  # Listeners and limits.
  - { <<: *in, server: 192.0.2.26, shows: [nothing listens], covers: [inet_interfaces] }
  - { <<: *in, port: 465, shows: [nothing listens], covers: [master_service_disable] }
  - { <<: *in, port: 587, shows: [refused], covers: [service smtpd] }
  - { <<: *in, options: [SIZE=102400], shows: [accepted] }
  - { <<: *in, options: [SIZE=102401], shows: [refused], covers: [message_size_limit] }
  - { to: "u{}@town.example", count: 101, shows: [accepted u100@, deferred u101@], covers: [smtpd_recipient_limit] }
  # Clients.
  - { <<: *in, client: 203.0.113.2, shows: [refused], covers: [reject_rbl_client] }
  - { <<: *in, client: 203.0.113.3, shows: [accepted], covers: [permit_dnswl_client] }
  - { <<: *in, client: 203.0.113.4, shows: [accepted] }
  - { <<: *in, client: 203.0.113.5, shows: [deferred], covers: [reject_unknown_client_hostname] }
  - { <<: *in, client: 10.9.9.9, shows: [deferred] }
  - { <<: *in, client: 203.0.113.6, shows: [refused], covers: [table btree] }
  # HELO.
  - { <<: *in, helo: MX.town.example, shows: [refused], covers: [smtpd_helo_restrictions, check_helo_access, table cdb] }
  - { <<: *in, helo: laptop, shows: [refused], covers: [reject_non_fqdn_helo_hostname] }
  - { <<: *in, helo: 203.0.113.1, shows: [refused] }
  - { <<: *in, helo: "[203.0.113.1]", shows: [accepted] }
  - { <<: *in, helo: my_pc.remote.example., shows: [accepted] }
  - { <<: *in, client: 203.0.113.9, helo: laptop, shows: [accepted] }
  - { <<: *in, client: 203.0.113.9, helo: 203.0.113.9, shows: [accepted] }
  - { <<: *in, client: 203.0.113.9, helo: a..b, shows: [refused], covers: [reject_invalid_helo_hostname] }
  - { <<: *in, client: 203.0.113.9, helo: -a.example, shows: [refused] }
  - { <<: *clerk, helo: laptop, shows: [refused] }
  - { <<: *clerk, helo: laptop, port: 587, shows: [accepted] }
  # Senders.
  - { <<: *in, sender: x@spam.example, shows: [refused], covers: [table lmdb] }
  - { <<: *in, sender: x@news.spam.example, shows: [accepted] }
  - { <<: *in, sender: x@later.example, shows: [deferred], covers: [defer] }
  - { <<: *in, sender: x@absent.example, shows: [deferred], covers: [reject_unknown_sender_domain] }
  - { <<: *in, sender: x@null.example, shows: [refused] }
  - { <<: *in, sender: x@new.example, shows: [accepted], covers: [permit] }
  - { <<: *in, sender: mayor@council.example, shows: [accepted] }
  - { <<: *in, sender: "", shows: [accepted] }
  - { <<: *clerk, sender: x@absent.example, shows: [deferred] }
  - { <<: *clerk, port: 587, sender: x@spam.example, shows: [refused] }
  # Recipients.
  - { to: 123@town.example, shows: [refused], covers: [table regexp] }
  - { <<: *clerk, to: you@host, shows: [refused] }
  - { <<: *clerk, port: 587, to: info@town.example, shows: [to ann@] }
  # Header checks.
  - { <<: *in, header: "X-Tracker: 1\nX-Tracker: 2", shows: [at store], lacks: [X-Tracker], covers: [header STRIP] }
  - { <<: *in, header: "X-Virus: yes", shows: [held], covers: [header HOLD] }
  - { <<: *in, header: "X-Internal-Id: 1\nX-Internal-Host: a", shows: [-Id], lacks: [-Host], covers: [header DUNNO] }
  - { <<: *in, header: "X-Mailer: Mutt", shows: ["X-Mailer: hidden"], covers: [header REPLACE] }
  - { <<: *in, header: "X-Bulk: yes", shows: [Precedence], covers: [header PREPEND] }
  - { <<: *clerk, header: "X-Virus: yes", shows: [held] }
  - { <<: *clerk, port: 587, header: "X-Virus: yes", shows: [at store], covers: [receive_override_options] }
