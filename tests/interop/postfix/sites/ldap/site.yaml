# A gateway that checks recipients in OpenLDAP, which answers only after StartTLS and a bind.
hosts: [store.firm.example, home.example]
setup: slapadd -f /etc/ldap/slapd.conf -l /etc/ldap/entries.ldif
daemons:
  127.0.0.1:3890: slapd -d stats -f /etc/ldap/slapd.conf -h ldap://127.0.0.1:3890
cases:
  - to: ann@firm.example
    shows: [to ann@firm.example at store]
    covers: [relay_transport, table ldap]
  - { to: info@firm.example, shows: [to info@firm.example] }
  - { to: bob@firm.example, shows: [to bob@firm.example], lacks: [home.example] }
  - { to: Ann+x@firm.example, shows: [to ann+x@firm.example] }
  - { to: anybody@branch.example, shows: [to anybody@branch.example] }
  - { to: nobody@firm.example a*@firm.example, shows: [refused nobody@, refused a*@] }
  - { to: carol@firm.example, shows: [refused] }
  - { to: contact@firm.example, shows: [refused] }
  - { to: printer@firm.example, shows: [refused] }
