# Cautious limits for the largest mailbox providers. Each holds for all domains that the provider
# hosts together, and for the whole cluster. They are starting values and not promises of the
# providers, whose own limits depend on the reputation of your addresses.
# The patterns match only mail servers. Any domain could otherwise name one of a provider's other
# hosts in its MX record, and occupy the provider's connections until they time out.
# After a change: sealane policy apply -f /etc/sealane/providers.yaml

# Gmail and Google Workspace.
kind: Destination
name: google
mx:
  - gmail-smtp-in.l.google.com
  - .gmail-smtp-in.l.google.com
  - aspmx.l.google.com
  - .aspmx.l.google.com
  - aspmx2.googlemail.com
  - aspmx3.googlemail.com
  - aspmx4.googlemail.com
  - aspmx5.googlemail.com
  - smtp.google.com
limits: { connections: 10, messagesPerConnection: 50, messagesPerMinute: 1200 }
---
# Organisations on Exchange Online.
kind: Destination
name: microsoft-365
mx: [.mail.protection.outlook.com, .mx.microsoft]
limits: { connections: 10, messagesPerConnection: 50, messagesPerMinute: 1200 }
---
# Outlook.com, Hotmail and Live.
kind: Destination
name: microsoft-outlook
mx: [.olc.protection.outlook.com]
limits: { connections: 5, messagesPerConnection: 50, messagesPerMinute: 600 }
---
# Yahoo and AOL.
kind: Destination
name: yahoo
mx: [.am0.yahoodns.net, .mail.gm0.yahoodns.net]
limits: { connections: 5, messagesPerConnection: 20, messagesPerMinute: 600 }
---
# iCloud Mail.
kind: Destination
name: apple
mx: [mx01.mail.icloud.com, mx02.mail.icloud.com]
limits: { connections: 5, messagesPerConnection: 5, messagesPerMinute: 600 }
