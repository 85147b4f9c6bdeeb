# A server that asks a socketmap for its mailboxes and aliases, as Mailu does.
hosts: [store.club.example, home.example]
daemons:
  /srv/maps.sock: /usr/bin/python3 /etc/maps.py
cases:
  - { to: ann@club.example, shows: ["to ann@club.example at store.club.example:24"], covers: [table socketmap] }
  - { to: ANN@Club.Example, shows: [to ann@club.example] }
  - { to: ann+x@club.example, shows: [refused] }
  - { to: nobody@club.example broken@club.example ann@club.example, shows: [refused nobody@, deferred broken@, to ann@] }
  - { to: bob@club.example, shows: [to bob@club.example, to bob@home.example at home.example] }
  - { to: info@club.example, shows: [to ann@, to bob@club.example, to bob@home.example] }
  - { client: 10.3.0.1, to: board@club.example, shows: [to ann@, to bob@home.example] }
