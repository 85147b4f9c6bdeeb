# A mail server with Dovecot for logins, quotas and LMTP, and with postgrey, OpenDKIM and OpenDMARC.
hosts: [mx.remote.example]
records: |
  remote.example. MX 10 mx.remote.example.
  shop.example. A 192.0.2.25
  _dmarc.shop.example. TXT "v=DMARC1; p=none"
  bank.example. MX 10 mx.remote.example.
  bank.example. TXT "v=spf1 -all"
  _dmarc.bank.example. TXT "v=DMARC1; p=reject"
  mail._domainkey.bank.example. TXT DKIM_RECORD
setup: |
  install -d -o postfix -m 700 /var/spool/postfix/private
  install -d -o nobody /srv/mail
  install -d -o postgrey /srv/postgrey
daemons:
  /var/spool/postfix/private/auth: dovecot -F
  127.0.0.1:8891: opendkim -f -x /etc/opendkim.conf
  127.0.0.1:8893: opendmarc -f -c /etc/opendmarc.conf
  127.0.0.1:10023: "postgrey --inet=127.0.0.1:10023 --dbdir=/srv/postgrey --delay=1 --x-greylist-header='X-Greylist: passed'"
clients:
  - &ann { client: 203.0.113.77, port: 587, login: "ann@shop.example:ann-pw", sender: ann@shop.example, to: you@remote.example }
cases:
  # Mailboxes.
  - to: ann@shop.example
    shows: [TLS session, mailbox ann@]
    covers: [virtual_mailbox_domains, virtual_transport, service lmtp, smtpd_tls_cert_file, smtpd_tls_key_file]
  - { to: ann+news@shop.example, shows: [mailbox ann@] }
  - { to: nobody@shop.example ann@shop.example, shows: [refused nobody@, mailbox ann@], covers: [virtual_mailbox_maps] }
  - { to: you@remote.example, shows: [refused] }
  - { to: bob@shop.example, shows: [refused] }
  - { to: staff@shop.example, shows: [mailbox ann@, mailbox bob@] }
  - to: ann@shop.example
    options: [SMTPUTF8]
    header: "Subject: Grüße"
    shows: [mailbox ann@, Grüße]
  # Policy services. postgrey knows only the default client.
  - { to: full@shop.example ann@shop.example, options: [SIZE=500], shows: [refused full@, mailbox ann@] }
  - { client: 10.9.0.1, to: ann@shop.example, shows: [deferred], covers: [check_policy_service] }
  - { client: 10.9.0.1, to: ann@shop.example, retries: true, shows: [mailbox ann@, "X-Greylist: passed"] }
  # OpenDKIM and OpenDMARC.
  - sender: info@bank.example
    signed_by: bank.example
    to: ann@shop.example
    shows: [dkim=pass, dmarc=pass, good signature of bank.example]
    covers: [smtpd_milters]
  - { sender: info@bank.example, to: ann@shop.example, shows: [refused] }
  - { to: ann@shop.example, header: "From: boss@shop.example", shows: [dmarc=fail], lacks: [signature] }
  - { client: 10.1.0.5, sender: boss@shop.example, to: you@remote.example, shows: [good signature of shop.example] }
  # A forgery through a gateway that is in mynetworks, but not among OpenDKIM's internal hosts.
  - { client: 10.1.0.9, to: ann@shop.example, header: "From: boss@shop.example", shows: [mailbox], lacks: [signature] }
  # Logins.
  - <<: *ann
    shows: [at mx.remote.example, good signature of shop.example]
    lacks: [dmarc=]
    covers: [smtpd_sasl_auth_enable, smtpd_sasl_type, smtpd_sasl_path, permit_sasl_authenticated]
  - { <<: *ann, port: 465, shows: [good signature], covers: [smtpd_tls_wrappermode] }
  - { <<: *ann, to: bob@shop.example, shows: [mailbox bob@] }
  - { <<: *ann, client: 203.0.113.78, login: "ann@shop.example:wrong", shows: [refused] }
  - { <<: *ann, login: "", shows: [refused] }
  - { <<: *ann, client: 10.1.0.9, login: "", shows: [refused] }
  - { <<: *ann, sender: staff@shop.example, shows: [accepted], covers: [smtpd_sender_login_maps] }
  - { <<: *ann, sender: ann+x@shop.example, shows: [accepted] }
  - { <<: *ann, sender: boss@shop.example, shows: [refused], covers: [reject_sender_login_mismatch] }
  - { <<: *ann, port: 465, sender: x@remote.example, shows: [refused], covers: [reject_authenticated_sender_login_mismatch] }
  - { <<: *ann, login: "boss@shop.example:boss-pw", sender: sales@shop.example, shows: [accepted] }
  - { <<: *ann, login: "boss@shop.example:boss-pw", shows: [refused] }
  # Each port has its own header checks, and edits come before the signature.
  - { to: ann@shop.example, header: "Subject: Your invoice", shows: [held] }
  - { client: 10.1.0.9, to: ann@shop.example, header: "Subject: Your invoice", shows: [held] }
  - { <<: *ann, header: "Subject: Your invoice", shows: [at mx.remote.example], covers: [cleanup_service_name] }
  - { to: ann@shop.example, header: "Reply-To: me@home.example", shows: ["Reply-To: me@home.example", client address] }
  - { <<: *ann, header: "Reply-To: me@home.example", shows: ["Reply-To: staff@", good signature] }
  - { <<: *ann, sender: ann.old@shop.example, shows: ["From: ann@shop.example", good signature] }
  - { <<: *ann, header: "Received: from laptop ([203.0.113.77]) by webmail", shows: [at mx], lacks: [client address] }
