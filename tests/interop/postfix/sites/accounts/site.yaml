# A server whose users have plain account names, with /etc/aliases and Dovecot.
hosts: [remote.example]
setup: install -d -o nobody /srv/mail
daemons:
  /run/dovecot/auth-postfix: dovecot -F
clients:
  - &ann { port: 587, login: "ann:ann-pw", sender: ann@lab.example, to: you@remote.example }
cases:
  - { to: ann@lab.example, shows: [mailbox ann] }
  - { to: carol@lab.example, shows: [refused], covers: [local_recipient_maps] }
  - { to: team@lab.example, shows: [mailbox ann, mailbox bob], covers: [alias_maps] }
  - { sender: bob@lab.example, to: ann@lab.example, shows: [refused], covers: [reject_unauthenticated_sender_login_mismatch] }
  - { sender: team@lab.example, to: ann@lab.example, shows: [accepted] }
  - { client: 10.6.0.1, sender: bob@lab.example, to: root, shows: [mailbox ann] }
  - { <<: *ann, shows: [at remote.example] }
  - { <<: *ann, to: team@lab.example, shows: [mailbox bob] }
  - { <<: *ann, sender: ann@home.example, shows: [accepted] }
  - { <<: *ann, sender: bob@lab.example, shows: [refused], covers: [reject_known_sender_login_mismatch] }
  - { <<: *ann, login: "Bob@lab.example:bob-pw", sender: bob@lab.example, shows: [accepted] }
