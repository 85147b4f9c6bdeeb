kind: Flow
name: bench
rules:
  - { name: external, listener: mx, subjectPrefix: "[EXTERN] " }
  - { name: privacy, listener: mx, removeHeaders: [X-Originating-IP], addHeaders: { X-Org: clinic } }
  - { name: look, if: "subject.contains('wire transfer')", hold: "look first" }
