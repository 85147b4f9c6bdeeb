# A gateway whose milters replace bodies and refuse single recipients. Port 587 has none of them.
hosts: [store.school.example]
daemons:
  127.0.0.1:783: spamd --local --listen=127.0.0.1 --nouser-config -u nobody -s stderr -C /etc/spamd --siteconfigpath=/srv
  /srv/spamass.sock: sh -c 'umask 0 && exec spamass-milter -p /srv/spamass.sock -r 15 -- -d 127.0.0.1'
  /srv/recipients.sock: /usr/bin/python3 /etc/recipients.py
clients:
  - &teacher { client: 10.2.0.7, sender: ann@school.example, to: bob@school.example }
cases:
  - { to: ann@school.example, shows: ["X-Spam-Status: No", "body: Hello"], covers: [milter_default_action] }
  - to: ann@school.example
    header: "Subject: You won\nContent-Type: text/plain"
    body: lottery
    shows: ["[SPAM] You won", multipart/mixed, "body: The attached message is spam.", "body: lottery"]
  - { to: ann@school.example, body: pills, shows: [refused] }
  - to: ann@school.example closed@school.example busy@school.example bob@school.example
    shows: [refused closed@, deferred busy@, to ann@, to bob@]
  - { to: closed@school.example, shows: [refused] }
  - { <<: *teacher, body: pills, shows: [refused] }
  - { <<: *teacher, to: closed@school.example, shows: [refused] }
  - { <<: *teacher, port: 587, body: pills, to: closed@school.example, shows: [to closed@], lacks: [X-Spam] }
  - { <<: *teacher, port: 465, body: pills, shows: [to bob@], lacks: [X-Spam] }
  - { <<: *teacher, to: parents@school.example, shows: [to parents@] }
  - { <<: *teacher, port: 465, to: parents@school.example, shows: [refused], covers: [milter_macro_daemon_name] }
