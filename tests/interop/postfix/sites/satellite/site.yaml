# A machine that has only its own name in mydestination, and an IPv6 address that it must not send from.
hosts: [remote.example, ipv6.dual.example, mx.dual.example]
records: |
  dual.example. MX 10 ipv6.dual.example.
  dual.example. MX 20 mx.dual.example.
clients:
  - &app { client: 10.7.0.1, sender: app@web1.shop.example }
cases:
  - { <<: *app, to: root@web1.shop.example, shows: [to it@remote.example at remote.example] }
  - { to: postmaster@web1.shop.example, shows: [to it@remote.example at remote.example] }
  - { to: unlisted@web1.shop.example, shows: [refused] }
  - { <<: *app, to: you@dual.example, shows: [at mx.dual.example], lacks: [at ipv6] }
