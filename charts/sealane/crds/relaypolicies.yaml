# Made by `operator crds`; tests/kubernetes/tests/kubernetes/chart.rs notices a difference.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: relaypolicies.sealane.io
spec:
  group: sealane.io
  names:
    categories:
    - sealane
    kind: RelayPolicy
    plural: relaypolicies
    shortNames:
    - slp
    singular: relaypolicy
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: how many documents it has
      jsonPath: .status.documents
      name: Documents
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Valid")].status
      name: Valid
      type: string
    - jsonPath: .status.conditions[?(@.type=="Conflict")].status
      name: Conflict
      type: string
    - jsonPath: .status.conditions[?(@.type=="Synced")].status
      name: Synced
      type: string
    - description: revision of the live policy that holds it
      jsonPath: .status.revision
      name: Revision
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "Policy documents of a RelayCluster. All RelayPolicies of a cluster together are its policy, unless its policyOwnership is Shared: their documents are joined, and the same kind and name in two of them is a conflict. After a conflict or an invalid document, the current policy stays in force."
        properties:
          spec:
            description: The desired policy documents.
            properties:
              clusterRef:
                description: The RelayCluster that this policy applies to, in the same namespace.
                properties:
                  name:
                    description: Name of the RelayCluster.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              documents:
                default: []
                description: >-
                  The policy documents, in the format of `sealane policy`. Each has a kind, a
                  name, and the fields described in docs/policy.md.
                items:
                  description: "One document. Domain: recipients (any, ask, or a list of local parts), recipientDelimiter, aliases {local part: [mailboxes]}, route {host, port, implicitTls, login}. Submitter: senders, from (any or strict), and serviceAccounts or passwordSecretRef or passwordVerifierSecretRef or passwordVerifier or networks or tenant {provider, id, secretSecretRef}. Destination: route, tls {level, names, rootsPem, pins}, retry {delays, lifetime, tlsLifetime}, limits {connections, messagesPerConnection, messagesPerMinute, connectionsPerMinute}, utf8Header. Content: from, to, signed, signedInside, encrypted, mimeOnly, trust, otherwise. Protection: sign, encrypt, decrypt, decryptCopiesTo, exempt, algorithms, pickup. UserKey: smime {certificateSecretRef, keySecretRef}, or a list of them. Access, Flow: order, rules. Directory: protocol, url, schema, base, bind {dn, passwordSecretRef}, tls {rootsPem, names, pins}, filters, attributes, deliverTo, maps, userSenders, owners, timeout, cache. Webhook: url or urlSecretRef, secretSecretRef, events, submitters, format, tls {rootsPem, names, pins}. Expectation: cases. Notices: keepBounces, maxBackupAge, gracePeriod. A text may come from a Secret of this namespace: keySecretRef {name, key} stands for the field key."
                  properties:
                    kind:
                      description: "Domain: a domain whose mail is accepted on port 25. Submitter: a user or application that may submit mail. Destination: how mail is delivered to a domain. Content: which mail must be signed or encrypted. Protection: what the relays sign, encrypt and decrypt for a domain. Access: which clients are rejected, throttled or admitted. Flow: which mail is copied, edited, held or routed. Directory: a server that knows recipients or users. Webhook: an HTTP endpoint to which events are posted. Expectation: what must become of some messages."
                      enum:
                      - Domain
                      - Submitter
                      - Destination
                      - Content
                      - Protection
                      - DkimKey
                      - UserKey
                      - Access
                      - Flow
                      - Directory
                      - Webhook
                      - Expectation
                      - Notices
                      type: string
                    name:
                      description: "Domain: a domain, or \".domain\" for its subdomains. Submitter: the user name. Destination: a domain, \".domain\", or \"*\" for the default. Protection: a domain. Other kinds: any name."
                      maxLength: 255
                      minLength: 1
                      type: string
                    networks:
                      description: "Submitter: TLS clients from these networks are authenticated as this submitter without a password. Examples: 10.0.8.0/24, 2001:db8::/32."
                      x-kubernetes-preserve-unknown-fields: true
                    password:
                      description: Not allowed. Use passwordSecretRef or passwordVerifierSecretRef.
                      maxLength: 1024
                      type: string
                    passwordVerifier:
                      description: "Submitter: the argon2id hash of the password, as a PHC string. Prefer passwordVerifierSecretRef."
                      maxLength: 1024
                      type: string
                    passwordVerifierSecretRef:
                      description: "Submitter: the Secret in this namespace that holds the password's PHC string."
                      properties:
                        key:
                          description: The key within the Secret.
                          maxLength: 253
                          minLength: 1
                          type: string
                        name:
                          description: Name of the Secret.
                          maxLength: 253
                          minLength: 1
                          pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                          type: string
                      required:
                      - key
                      - name
                      type: object
                    route:
                      description: "Domain, Destination: the next hop: host:port, mx, {host, port, implicitTls, lmtp, login}, {socket}, or a list of these. A login takes its secrets from passwordSecretRef, or in oauth from clientSecretSecretRef and refreshTokenSecretRef."
                      items:
                        description: One next hop in a list.
                        properties:
                          login:
                            description: The credentials with which the relay authenticates to the next hop.
                            properties:
                              oauth:
                                description: The OAuth 2 client whose access tokens take the place of a password.
                                properties:
                                  clientSecret:
                                    description: Not allowed. Use clientSecretSecretRef.
                                    maxLength: 0
                                    type: string
                                  refreshToken:
                                    description: Not allowed. Use refreshTokenSecretRef.
                                    maxLength: 0
                                    type: string
                                x-kubernetes-preserve-unknown-fields: true
                              password:
                                description: Not allowed. Use passwordSecretRef.
                                maxLength: 0
                                type: string
                            x-kubernetes-preserve-unknown-fields: true
                        x-kubernetes-preserve-unknown-fields: true
                      properties:
                        list:
                          description: >-
                            Several next hops, which are tried in order. A route with a list has no other
                            field.
                          items:
                            description: One next hop in a list.
                            properties:
                              login:
                                description: The credentials with which the relay authenticates to the next hop.
                                properties:
                                  oauth:
                                    description: The OAuth 2 client whose access tokens take the place of a password.
                                    properties:
                                      clientSecret:
                                        description: Not allowed. Use clientSecretSecretRef.
                                        maxLength: 0
                                        type: string
                                      refreshToken:
                                        description: Not allowed. Use refreshTokenSecretRef.
                                        maxLength: 0
                                        type: string
                                    x-kubernetes-preserve-unknown-fields: true
                                  password:
                                    description: Not allowed. Use passwordSecretRef.
                                    maxLength: 0
                                    type: string
                                x-kubernetes-preserve-unknown-fields: true
                            x-kubernetes-preserve-unknown-fields: true
                          type: array
                        login:
                          description: The credentials with which the relay authenticates to the next hop.
                          properties:
                            oauth:
                              description: The OAuth 2 client whose access tokens take the place of a password.
                              properties:
                                clientSecret:
                                  description: Not allowed. Use clientSecretSecretRef.
                                  maxLength: 0
                                  type: string
                                refreshToken:
                                  description: Not allowed. Use refreshTokenSecretRef.
                                  maxLength: 0
                                  type: string
                              x-kubernetes-preserve-unknown-fields: true
                            password:
                              description: Not allowed. Use passwordSecretRef.
                              maxLength: 0
                              type: string
                          x-kubernetes-preserve-unknown-fields: true
                      x-kubernetes-preserve-unknown-fields: true
                    senders:
                      description: "Submitter: the allowed sender addresses: user@domain, @domain, @.domain, or \"*\" for any."
                      x-kubernetes-preserve-unknown-fields: true
                  required:
                  - kind
                  - name
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - fieldPath: .password
                    message: "password: a RelayPolicy takes no password, because it would be visible to anyone who can read the resource or a backup of Kubernetes. Name a Secret with passwordSecretRef, or one with its argon2id verifier with passwordVerifierSecretRef"
                    reason: FieldValueForbidden
                    rule: "!has(self.password)"
                  - message: "passwordVerifier, passwordVerifierSecretRef: only a Submitter has them"
                    rule: >-
                      self.kind == 'Submitter' || !(has(self.passwordVerifierSecretRef) ||
                      has(self.passwordVerifier))
                  - message: "passwordVerifierSecretRef: give either passwordVerifierSecretRef or passwordVerifier, not both"
                    rule: "!(has(self.passwordVerifierSecretRef) && has(self.passwordVerifier))"
                maxItems: 1000
                type: array
                x-kubernetes-list-map-keys:
                - kind
                - name
                x-kubernetes-list-type: map
              order:
                default: 0
                description: "Policies are sorted by order and then by name. This affects only their order in status messages: no policy overrides another."
                format: int32
                type: integer
              release:
                description: >-
                  Set by the Helm chart. The RelayPolicies of a release are applied together, and
                  the operator deletes those that have left it.
                properties:
                  digest:
                    description: The digest of all entries of the release.
                    type: string
                  entry:
                    description: >-
                      Name of the entry. A copy of the RelayPolicy under another name is not part of
                      the release.
                    type: string
                  inventory:
                    description: Name of the ConfigMap that lists the release's RelayPolicies.
                    type: string
                required:
                - digest
                - entry
                - inventory
                type: object
            required:
            - clusterRef
            type: object
          status:
            default:
              observedGeneration: -1
            description: The observed state of the policy. Only the operator writes it.
            properties:
              conditions:
                description: The conditions Ready, Stalled, Valid, Conflict and Synced.
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              documents:
                default: 0
                description: Number of documents in this RelayPolicy.
                minimum: 0.0
                type: integer
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                type: integer
              revision:
                description: The revision of the cluster's policy that includes these documents.
                minimum: 0.0
                type: integer
              warnings:
                description: >-
                  Up to 20 fields that are valid but probably a mistake. `sealane doctor` also
                  checks keys and cases.
                items:
                  type: string
                type: array
            type: object
        required:
        - spec
        type: object
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      status: {}
