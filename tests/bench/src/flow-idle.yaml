kind: Flow
name: bench
rules:
  - { name: archive, listener: submission, copyTo: [archive@vault.example] }
  - { name: privacy, listener: submission, removeHeaders: [X-Originating-IP, Received] }
  - { name: cron, listener: submission, from: ["@.clinic.example"], rewriteFrom: it@clinic.example }
  - { name: moved, to: [ann@clinic.example], route: { host: 127.0.0.1 } }
  - { name: partner, from: ["@partner.example"], subjectPrefix: "[PARTNER] " }
  - { name: look, from: ["@.suspect.example"], hold: "look first" }
