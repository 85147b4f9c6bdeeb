# The gateway of a hospital, with its tables in files. The gate runs this site.
hosts:
  - smarthost.provider.example
  - bulk.provider.example
  - tenant.provider.example
  - exchange.clinic.example
  - departments.clinic.example
  - archive.clinic.example
  - mx.partner.example
setup: postmap protected recipients relay_clients sender_bcc sender_relay senders transport virtual
clients:
  - &exchange { client: 10.20.0.5, sender: ann@clinic.example, to: you@remote.example }
  - &news { <<: *exchange, sender: letter@news.clinic.example }
  - &printer { client: 10.20.8.3, sender: scan@clinic.example }
cases:
  # Recipients and transports.
  - to: ann@clinic.example
    header: "Subject: Hello"
    shows: [TLS session with gateway.clinic.example, ann@clinic.example at exchange, archive@vault.example at archive]
    covers: [myhostname, smtpd_tls_chain_files, relay_domains, transport_maps, always_bcc]
  - { to: BOB@Clinic.Example, shows: [accepted] }
  - { to: ann+study@clinic.example, shows: [accepted] }
  - { to: nobody@clinic.example, shows: [refused], covers: [relay_recipient_maps, table hash, custom variable] }
  - { to: pacs@radiology.clinic.example, shows: [at departments] }
  - { to: nobody@radiology.clinic.example, shows: [refused] }
  - { to: nobody@surgery.clinic.example, shows: [refused] }
  - { to: anybody@lab.example, shows: [at departments] }
  - { to: moved@clinic.example, shows: [at tenant] }
  - { to: ann@clinic.example moved@clinic.example x@lab.example, shows: [at exchange, at tenant, at departments] }
  - { sender: "", to: ann@clinic.example, shows: [<> to ann] }
  # Aliases.
  - { to: info@clinic.example, shows: [to ann@, to bob@], covers: [virtual_alias_maps] }
  - { to: board@clinic.example, shows: [to ann@, to chair@] }
  - { to: carol@clinic.example, shows: [to carol@clinic, to carol@home] }
  - { to: root@clinic.example, shows: [to it@clinic.example], covers: [myorigin] }
  - { to: ann@klinik.example, shows: [to ann@clinic], covers: [virtual_alias_domains] }
  - { to: info@klinik.example, shows: [to ann@, to bob@] }
  - { to: gifts@foundation.example, shows: [to bob@] }
  - { to: anybody@foundation.example, shows: [to ann@] }
  # Who may relay.
  - { to: you@remote.example, shows: [refused], covers: [smtpd_relay_restrictions, reject_unauth_destination] }
  - { to: you@partner.example, shows: [refused] }
  - { sender: survey@clinic.example, to: you@remote.example, shows: [refused] }
  - { to: you%remote.example@lab.example, shows: [refused] }
  - { client: 10.20.0.99, to: you@remote.example, shows: [refused] }
  - { client: 10.20.8.16, to: you@remote.example, shows: [refused] }
  - { client: 203.0.113.70, to: you@remote.example, shows: [refused] }
  - { <<: *exchange, shows: [at smarthost], covers: [permit_mynetworks, relayhost] }
  - { <<: *exchange, sender: eve@remote.example, shows: [accepted] }
  - { <<: *exchange, sender: "", shows: [accepted] }
  - { <<: *printer, to: you@remote.example, shows: [accepted] }
  - { <<: *printer, to: root, shows: [to it@clinic.example] }
  - { client: 203.0.113.10, sender: doc@practice.example, to: you@remote.example, shows: [accepted] }
  - { client: 203.0.113.10, sender: ann@clinic.example, to: you@remote.example, shows: [refused] }
  - { client: 203.0.113.10, to: you@host, shows: [refused], covers: [reject_non_fqdn_recipient] }
  # Access tables.
  - client: 203.0.113.65
    to: ann@clinic.example
    shows: [refused]
    covers: [smtpd_client_restrictions, check_client_access, table cidr, access REJECT]
  - { client: 203.0.113.70, to: ann@clinic.example, shows: [accepted], covers: [access OK] }
  - { client: 203.0.113.70, sender: x@spam.example, to: ann@clinic.example, shows: [refused] }
  - { client: 203.0.113.33, to: ann@clinic.example, shows: [deferred], covers: [access 4NN] }
  - sender: bob@clinic.example
    to: ann@clinic.example
    shows: [refused]
    covers: [smtpd_sender_restrictions, check_sender_access]
  - { sender: x@ward.clinic.example, to: ann@clinic.example, shows: [refused] }
  - { sender: survey@clinic.example, to: ann@clinic.example, shows: [accepted] }
  - { sender: survey@clinic.example, to: staff@clinic.example, shows: [refused] }
  - { sender: x@mail.spam.example, to: ann@clinic.example, shows: [refused] }
  - { sender: friend@spam.example, to: ann@clinic.example, shows: [accepted], covers: [access DUNNO] }
  - { sender: offers@shop.example, to: ann@clinic.example, shows: [refused], covers: [access 5NN] }
  - { sender: x@slow.example, to: ann@clinic.example, shows: [deferred], covers: [access DEFER] }
  - { sender: x@host, to: ann@clinic.example, shows: [refused], covers: [reject_non_fqdn_sender] }
  - { to: staff@clinic.example, shows: [refused], covers: [smtpd_restriction_classes, custom class, reject] }
  - { <<: *exchange, to: staff@clinic.example, shows: [accepted] }
  - <<: *exchange
    to: you@rival.example
    shows: [refused]
    covers: [smtpd_recipient_restrictions, check_recipient_access]
  - { <<: *exchange, to: you@closed.example, shows: [refused], covers: [service error] }
  # Routes by recipient and by sender.
  - { <<: *exchange, to: you@partner.example, shows: [at mx.partner] }
  - { <<: *exchange, to: you@east.partner.example, shows: [at mx.partner] }
  - { <<: *news, shows: [at bulk, to press@], covers: [sender_dependent_relayhost_maps, sender_bcc_maps] }
  - { <<: *news, to: you@remote.example ann@clinic.example you@partner.example, shows: [at bulk, at exchange, at mx] }
  - { <<: *news, to: moved@clinic.example, shows: [at tenant] }
  - { <<: *news, to: carol@clinic.example, shows: [carol@home.example at bulk] }
  - { <<: *exchange, sender: editor@news.clinic.example, shows: [at smarthost, to editor@vault] }
  - { <<: *exchange, sender: billing@clinic.example, shows: [at tenant, to ledger@] }
  - { <<: *exchange, sender: billing+may@clinic.example, shows: [at tenant] }
  # Copies and rewritten senders.
  - { to: complaints@clinic.example, shows: [to quality@], covers: [recipient_bcc_maps, table inline] }
  - <<: *exchange
    sender: root@web1.clinic.example
    shows: [it@clinic.example to you@, "From: it@clinic.example"]
  - { <<: *exchange, sender: app@web1.clinic.example, shows: [app@web1.clinic.example to you@] }
  # Header checks.
  - <<: *exchange
    header: "X-Originating-IP: [10.0.0.7]\nX-Mailer: A\nX-Other: b"
    shows: [X-Other]
    lacks: [X-Originating-IP, X-Mailer]
    covers: [header_checks, table pcre, header IGNORE]
  - { to: ann@clinic.example, header: "user-agent: Mutt\nSubject: No transfer by wire", shows: [Subject], lacks: [Mutt] }
  - { to: ann@clinic.example, header: "Subject: Urgent WIRE\n transfer", shows: [held] }
  - { <<: *exchange, header: "X-Patient-Data: yes", shows: [X-Confidential] }
  - { <<: *exchange, header: "X-Patient-Data: no", shows: [X-Patient-Data], lacks: [X-Confidential] }
  - { <<: *exchange, header: "X-Department: Oncology", shows: [internal medicine] }
  - { <<: *exchange, header: "X-Department: Surgery", shows: [Surgery] }
  - { <<: *exchange, header: "X-Incident: 17", shows: [to quality@], covers: [header BCC] }
