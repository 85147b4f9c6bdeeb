# Cautious limits for the largest mailbox providers. Each holds for all domains that the provider
# hosts together, and for the whole cluster. They are starting values and not promises of the
# providers, whose own limits depend on the reputation of your addresses.
# After a change: sealane policy apply -f /etc/sealane/providers.yaml

# Gmail and Google Workspace.
kind: Destination
name: google
mx: [.l.google.com, smtp.google.com, .googlemail.com]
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
mx: [.yahoodns.net]
limits: { connections: 5, messagesPerConnection: 20, messagesPerMinute: 600 }
---
# iCloud Mail.
kind: Destination
name: apple
mx: [.mail.icloud.com]
limits: { connections: 5, messagesPerConnection: 5, messagesPerMinute: 600 }
