# Made by `operator crds`; tests/kubernetes/tests/kubernetes/chart.rs notices a difference.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: relayclusters.sealane.io
spec:
  group: sealane.io
  names:
    categories:
    - sealane
    kind: RelayCluster
    plural: relayclusters
    shortNames:
    - slc
    singular: relaycluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: number of relay pods
      jsonPath: .status.replicas
      name: Relays
      type: integer
    - description: number of relay pods that accept mail
      jsonPath: .status.readyReplicas
      name: Ready
      type: integer
    - description: "control-plane nodes: ready / desired"
      jsonPath: .status.membersReady
      name: Members
      type: string
    - description: whether every group of the control plane is healthy
      jsonPath: .status.conditions[?(@.type=="QuorumHealthy")].status
      name: Quorum
      type: string
    - description: messages in the queue
      jsonPath: .status.queue.waiting
      name: Waiting
      type: integer
    - description: revision of the policy in effect
      jsonPath: .status.policyRevision
      name: Policy
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: desired image
      jsonPath: .spec.image
      name: Image
      priority: 1
      type: string
    - description: the step in progress
      jsonPath: .status.step
      name: Step
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A mail relay: relay nodes that accept and deliver mail, and a control plane that keeps it. Mail that was accepted is synced on a majority of the control plane's volumes. The operator takes one disruptive step at a time, and none that could break a quorum."
        properties:
          spec:
            description: The desired state of the cluster.
            properties:
              backup:
                description: Scheduled, encrypted backups of the queue and the policy to a volume or to S3.
                properties:
                  claimName:
                    description: >-
                      The PersistentVolumeClaim that holds the backups. You create it, and the
                      operator never deletes it.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                  keep:
                    default: 7
                    description: >-
                      How many backups to keep. Older ones are deleted after each successful backup,
                      so a volume needs room for one more.
                    maximum: 10000.0
                    minimum: 1.0
                    type: integer
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Schedule the pod only on Kubernetes nodes with these labels.
                    type: object
                  passphraseSecretRef:
                    description: >-
                      The passphrase that encrypts the backups. Keep a copy outside Kubernetes. After
                      you change it, older backups still need the old one.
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
                  podAnnotations:
                    additionalProperties:
                      type: string
                    description: Additional pod annotations.
                    type: object
                  podLabels:
                    additionalProperties:
                      type: string
                    description: Additional pod labels. They cannot override the operator's own.
                    type: object
                  podTemplate:
                    description: "Additions to the pod: environment, volumes, sidecars, affinity and so on."
                    properties:
                      affinity:
                        description: The pod's affinity. The operator's own anti-affinity is added to it.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      dnsConfig:
                        description: Additions to /etc/resolv.conf, as in a pod's dnsConfig.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      env:
                        description: Further environment variables of Sealane's container, as in a container's env.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 128
                        type: array
                        x-kubernetes-list-type: atomic
                      envFrom:
                        description: >-
                          Secrets and ConfigMaps with environment variables of Sealane's container, as in
                          a container's envFrom.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      hostAliases:
                        description: Entries for /etc/hosts, as in a pod's hostAliases.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      initContainers:
                        description: >-
                          Containers that run to completion before Sealane starts, as in a pod's
                          initContainers.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      runtimeClassName:
                        description: The RuntimeClass of the pods.
                        maxLength: 253
                        minLength: 1
                        type: string
                      schedulerName:
                        description: The scheduler of the pods.
                        maxLength: 253
                        minLength: 1
                        type: string
                      securityContext:
                        description: >-
                          Fields of the pod's securityContext, such as runAsUser, fsGroup or
                          seLinuxOptions. Each replaces the operator's value.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      sidecars:
                        description: >-
                          Containers that run beside Sealane, such as rspamd. They start before Sealane's
                          container, and stop after it.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      topologySpreadConstraints:
                        description: The pod's topologySpreadConstraints. They replace the operator's.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      volumeMounts:
                        description: >-
                          Further mounts of Sealane's container, as in a container's volumeMounts. Mount
                          nothing at /tmp, or in /etc/sealane or /var/lib/sealane.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      volumes:
                        description: Further volumes, as in a pod's volumes.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                  resources:
                    default:
                      limits:
                        memory: 1Gi
                      requests:
                        cpu: 250m
                        memory: 512Mi
                    description: >-
                      Resources of the pod. Deriving the key from the passphrase takes 256Mi of
                      memory.
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable. It can only be set for containers.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: >-
                                Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                where this field is used. It makes that resource available inside a container.
                              type: string
                            request:
                              description: >-
                                Request is the name chosen for a request in the referenced claim. If empty,
                                everything from the claim is made available, otherwise only the result of this
                                request.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: An amount, such as 500m, 2 or 1Gi.
                          x-kubernetes-int-or-string: true
                        description: "Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                        type: object
                      requests:
                        additionalProperties:
                          description: An amount, such as 500m, 2 or 1Gi.
                          x-kubernetes-int-or-string: true
                        description: "Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                        type: object
                    type: object
                  s3:
                    description: The location of the backups in S3, instead of claimName.
                    properties:
                      caSecret:
                        description: >-
                          A Secret whose key ca.crt has the only CAs to trust. The default is Mozilla's
                          roots.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      credentialsSecretRef:
                        description: >-
                          A Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and
                          optionally `AWS_SESSION_TOKEN`.
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: The HTTPS URL of a server other than Amazon S3.
                        maxLength: 1024
                        minLength: 1
                        type: string
                      region:
                        description: The bucket's region. The default is us-east-1.
                        maxLength: 64
                        minLength: 1
                        type: string
                      url:
                        description: The bucket and the prefix, as s3://BUCKET/PREFIX. The bucket must exist.
                        maxLength: 900
                        minLength: 1
                        type: string
                      webIdentity:
                        description: >-
                          A role that the pod assumes with a token of its ServiceAccount, instead of
                          credentialsSecretRef.
                        properties:
                          audience:
                            default: sts.amazonaws.com
                            description: The audience of the token.
                            maxLength: 253
                            minLength: 1
                            type: string
                          roleArn:
                            description: >-
                              The ARN of the role. It must trust the ServiceAccount NAME-backup or
                              NAME-restore, where NAME is that of the RelayCluster.
                            maxLength: 2048
                            minLength: 1
                            type: string
                          stsEndpoint:
                            description: The HTTPS URL of a token service other than Amazon STS.
                            maxLength: 1024
                            minLength: 1
                            type: string
                        required:
                        - roleArn
                        type: object
                    required:
                    - url
                    type: object
                    x-kubernetes-validations:
                    - message: "s3: give either credentialsSecretRef or webIdentity"
                      rule: has(self.credentialsSecretRef) != has(self.webIdentity)
                  schedule:
                    description: "When to make a backup, as in a CronJob: \"0 3 * * *\" is every day at 03:00."
                    maxLength: 128
                    minLength: 1
                    type: string
                  suspend:
                    default: false
                    description: While true, no backup is started on schedule.
                    type: boolean
                  timeZone:
                    default: Etc/UTC
                    description: The time zone of the schedule, such as Europe/Berlin.
                    maxLength: 64
                    minLength: 1
                    type: string
                  timeoutSeconds:
                    default: 3600
                    description: >-
                      Seconds after which an unfinished backup counts as failed. Within this time, it
                      is tried three times.
                    maximum: 604800.0
                    minimum: 60.0
                    type: integer
                  tolerations:
                    description: Tolerations of the pod.
                    items:
                      description: >-
                        The pod this Toleration is attached to tolerates any taint that matches the
                        triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: >-
                            Effect indicates the taint effect to match. Empty means match all taint
                            effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                          type: string
                        key:
                          description: >-
                            Key is the taint key that the toleration applies to. Empty means match all
                            taint keys. If the key is empty, operator must be Exists; this combination means to
                            match all values and all keys.
                          type: string
                        operator:
                          description: >-
                            Operator represents a key's relationship to the value. Valid operators are
                            Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so
                            that a pod can tolerate all taints of a particular category.
                          type: string
                        tolerationSeconds:
                          description: >-
                            TolerationSeconds represents the period of time the toleration (which must be
                            of effect NoExecute, otherwise this field is ignored) tolerates the taint. By
                            default, it is not set, which means tolerate the taint forever (do not evict). Zero
                            and negative values will be treated as 0 (evict immediately) by the system.
                          format: int64
                          type: integer
                        value:
                          description: >-
                            Value is the taint value the toleration matches to. If the operator is Exists,
                            the value should be empty, otherwise just a regular string.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - passphraseSecretRef
                - schedule
                type: object
                x-kubernetes-validations:
                - message: "backup: give either claimName or s3"
                  rule: has(self.claimName) != has(self.s3)
              certificates:
                default:
                  caValidityHours: 87600
                  issuer: Operator
                  validityHours: 720
                description: >-
                  The internal certificates for mutual TLS between the processes. The certificate
                  that SMTP clients see is `relay.certificate`.
                properties:
                  caValidityHours:
                    default: 87600
                    description: >-
                      How long the CA is valid, in hours. It is replaced after two thirds of that,
                      without a restart; the old and the new CA are both trusted during the change.
                    maximum: 262800.0
                    minimum: 72.0
                    type: integer
                  certManager:
                    description: The cert-manager settings. Required with issuer CertManager.
                    properties:
                      issuerRef:
                        description: >-
                          An issuer that supports URI SANs and puts its CA in ca.crt, such as a CA or
                          Vault issuer. Dedicate it to this cluster, because anyone with a certificate from it
                          can join the control plane.
                        properties:
                          group:
                            default: cert-manager.io
                            description: API group of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                          kind:
                            default: Issuer
                            description: Issuer or ClusterIssuer.
                            maxLength: 63
                            minLength: 1
                            type: string
                          name:
                            description: Name of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                    required:
                    - issuerRef
                    type: object
                  issuer:
                    default: Operator
                    description: "The issuer of the certificates. Operator: the operator, with this cluster's own CA in the Secret NAME-ca. CertManager: cert-manager."
                    enum:
                    - Operator
                    - CertManager
                    type: string
                  validityHours:
                    default: 720
                    description: >-
                      How long a workload certificate is valid, in hours. It is renewed after two
                      thirds of that, without a restart.
                    maximum: 8760.0
                    minimum: 24.0
                    type: integer
                type: object
                x-kubernetes-validations:
                - fieldPath: .certManager
                  message: "certManager: issuer CertManager needs certManager.issuerRef"
                  rule: self.issuer != 'CertManager' || has(self.certManager)
                - fieldPath: .certManager
                  message: "certManager: is only used with issuer CertManager"
                  rule: self.issuer == 'CertManager' || !has(self.certManager)
                - fieldPath: .caValidityHours
                  message: "caValidityHours: must be at least three times validityHours: a CA is replaced after two thirds of its validity, and the certificates that it has signed must expire before it does"
                  rule: self.caValidityHours >= 3 * self.validityHours
              console:
                description: >-
                  The web console for a team, with logins by OpenID Connect. Whoever may edit
                  this field can give any group the role admin.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of the Service, for the load balancer or the ingress controller.
                    type: object
                  certificate:
                    description: "The certificate that browsers see: a Secret of type kubernetes.io/tls."
                    properties:
                      secretName:
                        description: Name of the Secret; it has the keys tls.crt and tls.key.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                    required:
                    - secretName
                    type: object
                  config:
                    description: >-
                      The fields `sessions`, `connections`, `connectionsPerAddress`, `hostnames` and
                      `nameServer` of the console's configuration. Without ACME, `hostnames` defaults
                      to `relay.hostname`. See docs/console.md.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  egressPorts:
                    description: >-
                      TCP ports to which the NetworkPolicy lets the console connect, besides 443 and
                      the port of `oidc.issuer`. For a provider inside Kubernetes, list the port of its
                      pods.
                    items:
                      maximum: 65535.0
                      minimum: 1.0
                      type: integer
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Schedule the pod only on Kubernetes nodes with these labels.
                    type: object
                  oidc:
                    description: The OpenID Connect provider at which people sign in.
                    properties:
                      caSecret:
                        description: >-
                          A Secret whose key ca.crt has the only CAs that the provider's certificate may
                          come from.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      clientId:
                        description: The client's id at the provider.
                        maxLength: 512
                        minLength: 1
                        type: string
                      clientSecretRef:
                        description: The client's secret. Leave it out for a public client.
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
                      groupsClaim:
                        description: The claim with a person's groups. The default is groups.
                        type: string
                      issuer:
                        description: The provider's https URL, as its tokens name it.
                        maxLength: 512
                        minLength: 1
                        type: string
                      nameClaim:
                        description: The claim with the name for the audit log. The default is email.
                        type: string
                      scopes:
                        description: >-
                          The scopes to request besides openid. The default is those of profile, email
                          and groups that the provider lists.
                        items:
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                    required:
                    - clientId
                    - issuer
                    type: object
                  podAnnotations:
                    additionalProperties:
                      type: string
                    description: Additional pod annotations.
                    type: object
                  podLabels:
                    additionalProperties:
                      type: string
                    description: Additional pod labels. They cannot override the operator's own.
                    type: object
                  podTemplate:
                    description: "Additions to the pod: environment, volumes, sidecars, affinity and so on."
                    properties:
                      affinity:
                        description: The pod's affinity. The operator's own anti-affinity is added to it.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      dnsConfig:
                        description: Additions to /etc/resolv.conf, as in a pod's dnsConfig.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      env:
                        description: Further environment variables of Sealane's container, as in a container's env.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 128
                        type: array
                        x-kubernetes-list-type: atomic
                      envFrom:
                        description: >-
                          Secrets and ConfigMaps with environment variables of Sealane's container, as in
                          a container's envFrom.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      hostAliases:
                        description: Entries for /etc/hosts, as in a pod's hostAliases.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      initContainers:
                        description: >-
                          Containers that run to completion before Sealane starts, as in a pod's
                          initContainers.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      runtimeClassName:
                        description: The RuntimeClass of the pods.
                        maxLength: 253
                        minLength: 1
                        type: string
                      schedulerName:
                        description: The scheduler of the pods.
                        maxLength: 253
                        minLength: 1
                        type: string
                      securityContext:
                        description: >-
                          Fields of the pod's securityContext, such as runAsUser, fsGroup or
                          seLinuxOptions. Each replaces the operator's value.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      sidecars:
                        description: >-
                          Containers that run beside Sealane, such as rspamd. They start before Sealane's
                          container, and stop after it.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      topologySpreadConstraints:
                        description: The pod's topologySpreadConstraints. They replace the operator's.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      volumeMounts:
                        description: >-
                          Further mounts of Sealane's container, as in a container's volumeMounts. Mount
                          nothing at /tmp, or in /etc/sealane or /var/lib/sealane.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      volumes:
                        description: Further volumes, as in a pod's volumes.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                  resources:
                    default:
                      limits:
                        memory: 512Mi
                      requests:
                        cpu: 50m
                        memory: 128Mi
                    description: Resources of the pod.
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable. It can only be set for containers.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: >-
                                Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                where this field is used. It makes that resource available inside a container.
                              type: string
                            request:
                              description: >-
                                Request is the name chosen for a request in the referenced claim. If empty,
                                everything from the claim is made available, otherwise only the result of this
                                request.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: An amount, such as 500m, 2 or 1Gi.
                          x-kubernetes-int-or-string: true
                        description: "Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                        type: object
                      requests:
                        additionalProperties:
                          description: An amount, such as 500m, 2 or 1Gi.
                          x-kubernetes-int-or-string: true
                        description: "Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                        type: object
                    type: object
                  roles:
                    description: >-
                      The roles of the provider's groups. The first entry that names one of a
                      person's groups decides their role.
                    items:
                      description: A group at the provider, and the role of its members.
                      properties:
                        domains:
                          description: Limits the role to the mail of these domains.
                          items:
                            type: string
                          maxItems: 100
                          minItems: 1
                          type: array
                          x-kubernetes-list-type: atomic
                        group:
                          description: The group, exactly as the provider names it.
                          maxLength: 512
                          minLength: 1
                          type: string
                        role:
                          description: "The role: admin, viewer or helpdesk."
                          enum:
                          - admin
                          - viewer
                          - helpdesk
                          type: string
                        submitters:
                          description: Limits the role to the mail of these submitters.
                          items:
                            type: string
                          maxItems: 100
                          minItems: 1
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - group
                      - role
                      type: object
                    maxItems: 256
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  serviceType:
                    default: ClusterIP
                    description: The type of the Service.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                  tolerations:
                    description: Tolerations of the pod.
                    items:
                      description: >-
                        The pod this Toleration is attached to tolerates any taint that matches the
                        triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: >-
                            Effect indicates the taint effect to match. Empty means match all taint
                            effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                          type: string
                        key:
                          description: >-
                            Key is the taint key that the toleration applies to. Empty means match all
                            taint keys. If the key is empty, operator must be Exists; this combination means to
                            match all values and all keys.
                          type: string
                        operator:
                          description: >-
                            Operator represents a key's relationship to the value. Valid operators are
                            Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so
                            that a pod can tolerate all taints of a particular category.
                          type: string
                        tolerationSeconds:
                          description: >-
                            TolerationSeconds represents the period of time the toleration (which must be
                            of effect NoExecute, otherwise this field is ignored) tolerates the taint. By
                            default, it is not set, which means tolerate the taint forever (do not evict). Zero
                            and negative values will be treated as 0 (evict immediately) by the system.
                          format: int64
                          type: integer
                        value:
                          description: >-
                            Value is the taint value the toleration matches to. If the operator is Exists,
                            the value should be empty, otherwise just a regular string.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  url:
                    description: >-
                      The address at which browsers reach the console, such as
                      `https://console.example.org`. Its port is also that of the Service NAME-console.
                    maxLength: 512
                    minLength: 1
                    type: string
                required:
                - certificate
                - oidc
                - roles
                - url
                type: object
              controlPlane:
                default:
                  copies: 3
                  onScaleDown: Delete
                  replicas: 3
                  resources:
                    limits:
                      memory: 2Gi
                    requests:
                      cpu: 250m
                      memory: 1Gi
                  shards: 8
                  spread: Preferred
                  storage:
                    size: 10Gi
                description: The control plane, which stores the queue and the policy.
                properties:
                  config:
                    description: "Additional control-plane configuration, as described in docs/configuration.md: lease, diskReserve, scrub, raft and so on. Fields that the operator sets are rejected here. In place of a file's path, write {secretKeyRef: {name, key}} or {configMapKeyRef: {name, key}}. With encryption.keyFile or encryption.keyCommand, the Secret NAME-volume-key is not used."
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  copies:
                    default: 3
                    description: "The replication factor: 1, 3 or 5. With 3, the cluster keeps working when one node is lost. It can be raised while mail flows, but never lowered."
                    maximum: 5.0
                    minimum: 1.0
                    type: integer
                    x-kubernetes-validations:
                    - message: "copies: must be 1, 3 or 5: an even number of copies survives no more failures than one less"
                      rule: self in [1, 3, 5]
                    - message: "copies: can be raised, but not lowered. For fewer copies, create another RelayCluster and restore a backup into it"
                      rule: self >= oldSelf
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Schedule the pods only on Kubernetes nodes with these labels.
                    type: object
                  onScaleDown:
                    default: Delete
                    description: >-
                      What happens to the volume of a removed node, whose data has moved to the other
                      nodes by then.
                    enum:
                    - Delete
                    - Retain
                    type: string
                  podAnnotations:
                    additionalProperties:
                      type: string
                    description: Additional pod annotations, such as sidecar.istio.io/inject.
                    type: object
                  podLabels:
                    additionalProperties:
                      type: string
                    description: Additional pod labels. They cannot override the operator's own.
                    type: object
                  podTemplate:
                    description: "Additions to the pods: environment, volumes, sidecars, affinity and so on."
                    properties:
                      affinity:
                        description: The pod's affinity. The operator's own anti-affinity is added to it.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      dnsConfig:
                        description: Additions to /etc/resolv.conf, as in a pod's dnsConfig.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      env:
                        description: Further environment variables of Sealane's container, as in a container's env.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 128
                        type: array
                        x-kubernetes-list-type: atomic
                      envFrom:
                        description: >-
                          Secrets and ConfigMaps with environment variables of Sealane's container, as in
                          a container's envFrom.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      hostAliases:
                        description: Entries for /etc/hosts, as in a pod's hostAliases.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      initContainers:
                        description: >-
                          Containers that run to completion before Sealane starts, as in a pod's
                          initContainers.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      runtimeClassName:
                        description: The RuntimeClass of the pods.
                        maxLength: 253
                        minLength: 1
                        type: string
                      schedulerName:
                        description: The scheduler of the pods.
                        maxLength: 253
                        minLength: 1
                        type: string
                      securityContext:
                        description: >-
                          Fields of the pod's securityContext, such as runAsUser, fsGroup or
                          seLinuxOptions. Each replaces the operator's value.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      sidecars:
                        description: >-
                          Containers that run beside Sealane, such as rspamd. They start before Sealane's
                          container, and stop after it.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      topologySpreadConstraints:
                        description: The pod's topologySpreadConstraints. They replace the operator's.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      volumeMounts:
                        description: >-
                          Further mounts of Sealane's container, as in a container's volumeMounts. Mount
                          nothing at /tmp, or in /etc/sealane or /var/lib/sealane.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      volumes:
                        description: Further volumes, as in a pod's volumes.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                  priorityClassName:
                    description: >-
                      PriorityClass of the pods. Choose a high priority, so that they are evicted
                      last.
                    maxLength: 253
                    minLength: 1
                    type: string
                  replicas:
                    default: 3
                    description: "Number of control-plane nodes: 1, or 3 to 7. Nodes are added and removed one at a time, and a node's data moves to the others before it is removed. With a single node, losing its volume loses mail."
                    maximum: 7.0
                    minimum: 1.0
                    type: integer
                    x-kubernetes-validations:
                    - message: "replicas: must be 1, or 3 to 7: two nodes survive no more failures than one"
                      rule: self != 2
                  resources:
                    default:
                      limits:
                        memory: 2Gi
                      requests:
                        cpu: 250m
                        memory: 1Gi
                    description: Resources of each pod.
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable. It can only be set for containers.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: >-
                                Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                where this field is used. It makes that resource available inside a container.
                              type: string
                            request:
                              description: >-
                                Request is the name chosen for a request in the referenced claim. If empty,
                                everything from the claim is made available, otherwise only the result of this
                                request.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: An amount, such as 500m, 2 or 1Gi.
                          x-kubernetes-int-or-string: true
                        description: "Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                        type: object
                      requests:
                        additionalProperties:
                          description: An amount, such as 500m, 2 or 1Gi.
                          x-kubernetes-int-or-string: true
                        description: "Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                        type: object
                    type: object
                  shards:
                    default: 8
                    description: >-
                      Number of queue shards, which are distributed over the nodes. It cannot be
                      changed after the cluster is bootstrapped.
                    maximum: 64.0
                    minimum: 1.0
                    type: integer
                    x-kubernetes-validations:
                    - message: "shards: is fixed when the cluster is bootstrapped, because a message never moves between shards. For another number, create another RelayCluster and restore a backup into it"
                      rule: self == oldSelf
                  spread:
                    default: Preferred
                    description: "Pod anti-affinity. Required: never two pods on one machine, so that losing a machine loses only one node; a pod stays pending if no machine is free. Preferred: separate machines where possible."
                    enum:
                    - Preferred
                    - Required
                    type: string
                  storage:
                    default:
                      size: 10Gi
                    description: The volume of each node.
                    properties:
                      size:
                        default: 10Gi
                        description: >-
                          Size of each volume, such as 10Gi. Raising it expands the volumes, if the
                          storage class allows that. Lowering it has no effect.
                        maxLength: 32
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: "storage.size: write at least 1Gi, such as 10Gi or 500G"
                          rule: isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0
                      storageClassName:
                        description: >-
                          The StorageClass; if absent, the default class. Use local or replicated block
                          storage that honours fsync.
                        maxLength: 253
                        minLength: 1
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .storageClassName
                      message: "storage.storageClassName: volumes cannot change their class. If nothing is on them yet, delete the RelayCluster and its PersistentVolumeClaims, and create it again. Otherwise restore a backup into another RelayCluster with the new class"
                      rule: >-
                        has(self.storageClassName) == has(oldSelf.storageClassName) &&
                        (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)
                  tolerations:
                    description: Tolerations of the pods.
                    items:
                      description: >-
                        The pod this Toleration is attached to tolerates any taint that matches the
                        triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: >-
                            Effect indicates the taint effect to match. Empty means match all taint
                            effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                          type: string
                        key:
                          description: >-
                            Key is the taint key that the toleration applies to. Empty means match all
                            taint keys. If the key is empty, operator must be Exists; this combination means to
                            match all values and all keys.
                          type: string
                        operator:
                          description: >-
                            Operator represents a key's relationship to the value. Valid operators are
                            Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so
                            that a pod can tolerate all taints of a particular category.
                          type: string
                        tolerationSeconds:
                          description: >-
                            TolerationSeconds represents the period of time the toleration (which must be
                            of effect NoExecute, otherwise this field is ignored) tolerates the taint. By
                            default, it is not set, which means tolerate the taint forever (do not evict). Zero
                            and negative values will be treated as 0 (evict immediately) by the system.
                          format: int64
                          type: integer
                        value:
                          description: >-
                            Value is the taint value the toleration matches to. If the operator is Exists,
                            the value should be empty, otherwise just a regular string.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  trace:
                    description: The outside witnesses of the trace log, and its publication over HTTPS.
                    properties:
                      publish:
                        description: >-
                          Serves the log over HTTPS, without authentication, on port 443 of the Service
                          NAME-trace.
                        properties:
                          annotations:
                            additionalProperties:
                              type: string
                            description: Annotations of the Service, for the load balancer.
                            type: object
                          certificate:
                            description: "The server certificate: a Secret of type kubernetes.io/tls."
                            properties:
                              secretName:
                                description: Name of the Secret; it has the keys tls.crt and tls.key.
                                maxLength: 253
                                minLength: 1
                                pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                                type: string
                            required:
                            - secretName
                            type: object
                          serviceType:
                            default: ClusterIP
                            description: The type of the Service.
                            enum:
                            - ClusterIP
                            - NodePort
                            - LoadBalancer
                            type: string
                        required:
                        - certificate
                        type: object
                      witnesses:
                        description: >-
                          Witnesses that cosign the log, as described in docs/evidence.md. The
                          NetworkPolicy lets the control plane connect to their ports.
                        items:
                          description: A witness that speaks the protocol C2SP tlog-witness.
                          properties:
                            key:
                              description: Its public key, such as witness.example/w1+8d66cf3f+BFNmZ0...
                              maxLength: 512
                              minLength: 1
                              type: string
                            name:
                              description: Your name for the witness, as one word.
                              maxLength: 63
                              minLength: 1
                              type: string
                            url:
                              description: Its https URL.
                              maxLength: 512
                              minLength: 1
                              type: string
                          required:
                          - key
                          - name
                          - url
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                    type: object
                type: object
                x-kubernetes-validations:
                - message: "copies: each copy needs a node of its own, so there must be at least as many replicas as copies; with fewer nodes no mail would be accepted"
                  rule: self.copies <= self.replicas
              image:
                description: >-
                  Container image of the relay nodes and the control plane. A change is rolled
                  out first to the control plane, one node at a time, and then to the relay nodes,
                  which drain before they stop.
                maxLength: 1024
                minLength: 1
                type: string
              imagePullPolicy:
                default: IfNotPresent
                description: The pull policy for the image.
                enum:
                - Always
                - IfNotPresent
                - Never
                type: string
              imagePullSecrets:
                description: Secrets with credentials for the image's registry.
                items:
                  description: A reference to a Secret in the same namespace.
                  properties:
                    name:
                      description: Name of the Secret.
                      maxLength: 253
                      minLength: 1
                      pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              ipFamilies:
                description: "The IP families of the public Services, with the primary one first: IPv4 and IPv6 for dual stack. If the list has IPv6, all pods listen on both families; otherwise on IPv4 only. Kubernetes cannot change the primary family of an existing Service."
                items:
                  description: A version of the Internet Protocol.
                  enum:
                  - IPv4
                  - IPv6
                  type: string
                maxItems: 2
                type: array
                x-kubernetes-list-type: atomic
              monitoring:
                default:
                  podMonitor: false
                description: Discovery of the pods' metrics by Prometheus.
                properties:
                  labels:
                    additionalProperties:
                      type: string
                    description: "Labels of the PodMonitor. Many Prometheus installations select only certain labels, such as `release: kube-prometheus-stack`."
                    type: object
                  podMonitor:
                    default: false
                    description: Create a PodMonitor, if the Prometheus operator's API is installed.
                    type: boolean
                type: object
              networkPolicy:
                default:
                  enabled: true
                description: NetworkPolicies that restrict connections to and from the pods.
                properties:
                  adminFrom:
                    description: >-
                      Selects other pods in this namespace that may connect to the control plane,
                      such as your own scripts. They still need an identity.
                    items:
                      description: >-
                        A label selector is a label query over a set of resources. The result of
                        matchLabels and matchExpressions are ANDed. An empty label selector matches all
                        objects. A null label selector matches no objects.
                      properties:
                        matchExpressions:
                          description: >-
                            matchExpressions is a list of label selector requirements. The requirements are
                            ANDed.
                          items:
                            description: >-
                              A label selector requirement is a selector that contains values, a key, and an
                              operator that relates the key and values.
                            properties:
                              key:
                                description: key is the label key that the selector applies to.
                                type: string
                              operator:
                                description: >-
                                  operator represents a key's relationship to a set of values. Valid operators
                                  are In, NotIn, Exists and DoesNotExist.
                                type: string
                              values:
                                description: >-
                                  values is an array of string values. If the operator is In or NotIn, the values
                                  array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                  array must be empty. This array is replaced during a strategic merge patch.
                                items:
                                  type: string
                                type: array
                            required:
                            - key
                            - operator
                            type: object
                          type: array
                        matchLabels:
                          additionalProperties:
                            type: string
                          description: >-
                            matchLabels is a map of {key,value} pairs. A single {key,value} in the
                            matchLabels map is equivalent to an element of matchExpressions, whose key field is
                            "key", the operator is "In", and the values array contains only "value". The
                            requirements are ANDed.
                          type: object
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  controlPlaneEgressPorts:
                    description: >-
                      Further TCP ports to which control-plane pods may connect, at any address, such
                      as that of a key server for encryption.keyCommand.
                    items:
                      maximum: 65535.0
                      minimum: 1.0
                      type: integer
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                  enabled:
                    default: true
                    description: >-
                      Create NetworkPolicies that deny all traffic except SMTP to the relay nodes,
                      gRPC within the cluster, metrics scraping as allowed by `metricsFrom`, DNS, and
                      outgoing TCP from the relay nodes to any port.
                    type: boolean
                  metricsFrom:
                    description: Selects the namespaces that may scrape metrics, in addition to this one.
                    items:
                      description: >-
                        A label selector is a label query over a set of resources. The result of
                        matchLabels and matchExpressions are ANDed. An empty label selector matches all
                        objects. A null label selector matches no objects.
                      properties:
                        matchExpressions:
                          description: >-
                            matchExpressions is a list of label selector requirements. The requirements are
                            ANDed.
                          items:
                            description: >-
                              A label selector requirement is a selector that contains values, a key, and an
                              operator that relates the key and values.
                            properties:
                              key:
                                description: key is the label key that the selector applies to.
                                type: string
                              operator:
                                description: >-
                                  operator represents a key's relationship to a set of values. Valid operators
                                  are In, NotIn, Exists and DoesNotExist.
                                type: string
                              values:
                                description: >-
                                  values is an array of string values. If the operator is In or NotIn, the values
                                  array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                  array must be empty. This array is replaced during a strategic merge patch.
                                items:
                                  type: string
                                type: array
                            required:
                            - key
                            - operator
                            type: object
                          type: array
                        matchLabels:
                          additionalProperties:
                            type: string
                          description: >-
                            matchLabels is a map of {key,value} pairs. A single {key,value} in the
                            matchLabels map is equivalent to an element of matchExpressions, whose key field is
                            "key", the operator is "In", and the values array contains only "value". The
                            requirements are ANDed.
                          type: object
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  operatorNamespaceSelector:
                    description: >-
                      Selects the operator's namespace. If absent, operator pods in any namespace may
                      connect.
                    properties:
                      matchExpressions:
                        description: >-
                          matchExpressions is a list of label selector requirements. The requirements are
                          ANDed.
                        items:
                          description: >-
                            A label selector requirement is a selector that contains values, a key, and an
                            operator that relates the key and values.
                          properties:
                            key:
                              description: key is the label key that the selector applies to.
                              type: string
                            operator:
                              description: >-
                                operator represents a key's relationship to a set of values. Valid operators
                                are In, NotIn, Exists and DoesNotExist.
                              type: string
                            values:
                              description: >-
                                values is an array of string values. If the operator is In or NotIn, the values
                                array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                array must be empty. This array is replaced during a strategic merge patch.
                              items:
                                type: string
                              type: array
                          required:
                          - key
                          - operator
                          type: object
                        type: array
                      matchLabels:
                        additionalProperties:
                          type: string
                        description: >-
                          matchLabels is a map of {key,value} pairs. A single {key,value} in the
                          matchLabels map is equivalent to an element of matchExpressions, whose key field is
                          "key", the operator is "In", and the values array contains only "value". The
                          requirements are ANDed.
                        type: object
                    type: object
                type: object
              paused:
                default: false
                description: >-
                  While true, the operator changes nothing and renews no certificates. The
                  cluster keeps running.
                type: boolean
              policyDigest:
                description: >-
                  Set by the Helm chart to a digest of its policies. It only raises the
                  generation, so that `helm --wait` also waits for the removal of a RelayPolicy.
                type: string
              policyOwnership:
                default: Exclusive
                description: "Who manages the policy while the cluster has a RelayPolicy. Exclusive: the RelayPolicies are the whole policy, and the operator removes all other documents except DKIM keys. Shared: `sealane policy` may manage other documents beside them."
                enum:
                - Exclusive
                - Shared
                type: string
              relay:
                description: The relay nodes, which accept and deliver mail and are stateless.
                properties:
                  additionalCertificates:
                    description: >-
                      Server certificates for further host names, or with another key type. A client
                      gets the first certificate that matches the name it asks for, and otherwise
                      `certificate`.
                    items:
                      description: A Secret of type kubernetes.io/tls.
                      properties:
                        secretName:
                          description: Name of the Secret; it has the keys tls.crt and tls.key.
                          maxLength: 253
                          minLength: 1
                          pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                          type: string
                      required:
                      - secretName
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  autoscaling:
                    description: Creates a HorizontalPodAutoscaler that scales the relay nodes by CPU use.
                    properties:
                      maxReplicas:
                        description: Maximum number of relay nodes.
                        maximum: 500.0
                        minimum: 1.0
                        type: integer
                      minReplicas:
                        default: 2
                        description: Minimum number of relay nodes.
                        maximum: 500.0
                        minimum: 1.0
                        type: integer
                      targetCPUPercent:
                        default: 70
                        description: Target CPU utilization, in percent of `resources.requests.cpu`.
                        maximum: 100.0
                        minimum: 1.0
                        type: integer
                    required:
                    - maxReplicas
                    type: object
                    x-kubernetes-validations:
                    - message: "autoscaling: minReplicas must not be above maxReplicas"
                      rule: self.minReplicas <= self.maxReplicas
                  bodyBudget:
                    default: 256MiB
                    description: >-
                      Memory for message bodies in each relay node, such as 256MiB. Half is for
                      incoming mail and half for outgoing mail.
                    maxLength: 20
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: "bodyBudget: write it as 256MiB or 1GiB"
                      rule: self.matches('^[1-9][0-9]{0,14}(B|KiB|MiB|GiB)?$')
                  certificate:
                    default: {}
                    description: "The server certificate for the listeners: from a Secret, or by ACME. With neither, the operator issues one from a CA that serves nothing else, which only your own applications can be made to trust."
                    properties:
                      acme:
                        description: >-
                          The relay nodes obtain and renew the certificate themselves. This needs
                          listeners.https, and agrees to the CA's terms of service.
                        properties:
                          caSecret:
                            description: A Secret whose key `ca.crt` holds the CAs of a private directory's server.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          directory:
                            description: The https URL of the CA's directory.
                            maxLength: 2048
                            minLength: 9
                            pattern: ^https://
                            type: string
                          email:
                            description: The contact address of the account.
                            maxLength: 254
                            minLength: 3
                            type: string
                          names:
                            description: Names for the certificate besides hostname and the MTA-STS policy hosts.
                            items:
                              maxLength: 253
                              minLength: 3
                              type: string
                            maxItems: 99
                            type: array
                        required:
                        - directory
                        type: object
                      secretName:
                        description: >-
                          Name of a Secret of type kubernetes.io/tls. The certificate is reloaded when
                          the Secret changes, without closing connections.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: "certificate: give either secretName or acme"
                      rule: "!(has(self.secretName) && has(self.acme))"
                  config:
                    description: "Additional relay-node configuration, as described in docs/configuration.md: maxMessageSize, login, checks, sessions, delivery, resolver and so on. Fields that the operator sets are rejected here. In place of a file's path, write {secretKeyRef: {name, key}} or {configMapKeyRef: {name, key}}."
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  drainSeconds:
                    default: 60
                    description: >-
                      Seconds that a stopping relay node has to finish its sessions and deliveries.
                      The pod is killed 30 seconds after that.
                    maximum: 3600.0
                    minimum: 5.0
                    type: integer
                  expose:
                    default:
                      clientAddress: Local
                      type: LoadBalancer
                    description: How clients reach the relay nodes.
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations of the Service, for the load balancer.
                        type: object
                      appProtocol:
                        description: >-
                          The appProtocol of the Service's ports. A service mesh needs tcp, because an
                          SMTP server speaks first.
                        maxLength: 253
                        minLength: 1
                        type: string
                      clientAddress:
                        default: Local
                        description: "How the client's IP address is preserved, which SPF, per-address limits and message records depend on. Local: only machines with a relay node accept connections, and the source address is unchanged (externalTrafficPolicy: Local). ProxyProtocol: the load balancer sends the address in a PROXY header. Lost: all clients appear to come from inside the cluster; not allowed with the MX listener."
                        enum:
                        - Local
                        - ProxyProtocol
                        - Lost
                        type: string
                      loadBalancerClass:
                        description: >-
                          The loadBalancerClass of the Service, which selects the load balancer
                          implementation.
                        maxLength: 253
                        minLength: 1
                        type: string
                      loadBalancerSourceRanges:
                        description: The address ranges (CIDR) from which the load balancer accepts connections.
                        items:
                          maxLength: 64
                          minLength: 2
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                        x-kubernetes-validations:
                        - message: "loadBalancerSourceRanges: each entry is a range such as 192.0.2.0/24, whose host bits are zero"
                          rule: self.all(c, isCIDR(c) && cidr(c) == cidr(c).masked())
                      nodePorts:
                        description: Fixed node ports for the Service.
                        properties:
                          https:
                            description: The node port for port 443.
                            maximum: 65535.0
                            minimum: 1.0
                            type: integer
                          mx:
                            description: The node port for port 25.
                            maximum: 65535.0
                            minimum: 1.0
                            type: integer
                          smtpsRelay:
                            description: The node port for port 2465.
                            maximum: 65535.0
                            minimum: 1.0
                            type: integer
                          submission:
                            description: The node port for port 587.
                            maximum: 65535.0
                            minimum: 1.0
                            type: integer
                          submissions:
                            description: The node port for port 465.
                            maximum: 65535.0
                            minimum: 1.0
                            type: integer
                        type: object
                      proxyProtocolFrom:
                        description: "With clientAddress ProxyProtocol: the address ranges (CIDR) that the load balancer connects from. Other clients send no PROXY header, and are served under their own address."
                        items:
                          maxLength: 64
                          minLength: 2
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                        x-kubernetes-validations:
                        - message: "proxyProtocolFrom: each entry is a range such as 10.0.0.0/8 or 2001:db8::/32, whose host bits are zero"
                          rule: self.all(c, isCIDR(c) && cidr(c) == cidr(c).masked())
                      proxyProtocolOn:
                        description: "The listeners to which proxyProtocolFrom applies. Default: all. The others take clients from those ranges without a PROXY header, such as the pods beside a proxy in the cluster."
                        items:
                          description: The name of a listener.
                          enum:
                          - mx
                          - submission
                          - submissions
                          - smtpsRelay
                          - https
                          type: string
                        maxItems: 5
                        type: array
                        x-kubernetes-list-type: atomic
                      refuseTrustByAddress:
                        description: "With clientAddress Lost: refuse a RelayPolicy that trusts clients by their address, and let the relay nodes trust no address. Without this, such a policy is only reported."
                        type: boolean
                      type:
                        default: LoadBalancer
                        description: "LoadBalancer: a Service of that type. NodePort: a port on every Kubernetes node. HostPort: ports 25, 587 and 465 of the machines that run relay nodes, with at most one relay node per machine. ClusterIP: reachable only inside the Kubernetes cluster."
                        enum:
                        - LoadBalancer
                        - NodePort
                        - HostPort
                        - ClusterIP
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .proxyProtocolFrom
                      message: "proxyProtocolFrom: clientAddress ProxyProtocol needs the addresses of the load balancer, or any client could forge its address"
                      rule: >-
                        self.clientAddress != 'ProxyProtocol' || (has(self.proxyProtocolFrom) &&
                        self.proxyProtocolFrom.size() > 0)
                    - fieldPath: .proxyProtocolFrom
                      message: "proxyProtocolFrom: is only used with clientAddress ProxyProtocol; without it the first line of each connection would be taken for SMTP"
                      rule: >-
                        self.clientAddress == 'ProxyProtocol' || !has(self.proxyProtocolFrom) ||
                        self.proxyProtocolFrom.size() == 0
                    - fieldPath: .loadBalancerClass
                      message: "loadBalancerClass: is only used with type LoadBalancer"
                      rule: self.type == 'LoadBalancer' || !has(self.loadBalancerClass)
                    - fieldPath: .loadBalancerSourceRanges
                      message: "loadBalancerSourceRanges: is only used with type LoadBalancer"
                      rule: >-
                        self.type == 'LoadBalancer' || !has(self.loadBalancerSourceRanges) ||
                        self.loadBalancerSourceRanges.size() == 0
                    - fieldPath: .nodePorts
                      message: "nodePorts: is only used with type NodePort or LoadBalancer"
                      rule: self.type in ['LoadBalancer', 'NodePort'] || !has(self.nodePorts)
                    - fieldPath: .loadBalancerClass
                      message: "loadBalancerClass: Kubernetes does not allow changing it: choose another type first, then LoadBalancer with the new class"
                      rule: >-
                        self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' ||
                        (has(self.loadBalancerClass) == has(oldSelf.loadBalancerClass) && (!has(self.loadBalancerClass)
                        || self.loadBalancerClass == oldSelf.loadBalancerClass))
                  hostname:
                    description: >-
                      The fully qualified host name used in greetings, EHLO and Received fields, such
                      as mx.example.org. MX records and the reverse DNS of the public addresses must
                      name it, and the certificate must be valid for it.
                    maxLength: 253
                    minLength: 3
                    type: string
                    x-kubernetes-validations:
                    - message: "hostname: needs a fully qualified name such as mx.example.org, without a dot at the end: other mail servers look it up"
                      rule: >-
                        self.matches('^[A-Za-z0-9]([-A-Za-z0-9]{0,61}[A-Za-z0-9])?([.][A-Za-z0-9]([-A-Za-z0-9]{0,61}[A-Za-z0-9])?)+$')
                  listeners:
                    default:
                      mx: true
                      submission: true
                      submissions: true
                    description: The SMTP listeners to enable. At least one is required.
                    properties:
                      https:
                        description: "Port 443: the HTTP API for Submitters with apiKeys, the MTA-STS policies of the served domains, ACME challenges, and the pick-up pages of config.pickup.url. Off unless it is set."
                        type: boolean
                      mx:
                        default: true
                        description: "Port 25: incoming mail for the served domains. STARTTLS is required."
                        type: boolean
                      smtpsRelay:
                        description: "Port 2465: mail from partners' relays, with implicit TLS and certificates on both sides. Give the partners' CAs as config.login.clientCa. Off unless it is set."
                        type: boolean
                      submission:
                        default: true
                        description: "Port 587: mail submission. STARTTLS and AUTH are required."
                        type: boolean
                      submissions:
                        default: true
                        description: "Port 465: mail submission with implicit TLS. AUTH is required."
                        type: boolean
                    type: object
                    x-kubernetes-validations:
                    - message: "listeners: needs at least one of mx, submission, submissions and smtpsRelay"
                      rule: >-
                        self.mx || self.submission || self.submissions || (has(self.smtpsRelay) &&
                        self.smtpsRelay)
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Schedule the pods only on Kubernetes nodes with these labels.
                    type: object
                  podAnnotations:
                    additionalProperties:
                      type: string
                    description: Additional pod annotations, such as sidecar.istio.io/inject.
                    type: object
                  podLabels:
                    additionalProperties:
                      type: string
                    description: Additional pod labels. They cannot override the operator's own.
                    type: object
                  podTemplate:
                    description: "Additions to the pods: environment, volumes, sidecars, affinity and so on."
                    properties:
                      affinity:
                        description: The pod's affinity. The operator's own anti-affinity is added to it.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      dnsConfig:
                        description: Additions to /etc/resolv.conf, as in a pod's dnsConfig.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      env:
                        description: Further environment variables of Sealane's container, as in a container's env.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 128
                        type: array
                        x-kubernetes-list-type: atomic
                      envFrom:
                        description: >-
                          Secrets and ConfigMaps with environment variables of Sealane's container, as in
                          a container's envFrom.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      hostAliases:
                        description: Entries for /etc/hosts, as in a pod's hostAliases.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      initContainers:
                        description: >-
                          Containers that run to completion before Sealane starts, as in a pod's
                          initContainers.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      runtimeClassName:
                        description: The RuntimeClass of the pods.
                        maxLength: 253
                        minLength: 1
                        type: string
                      schedulerName:
                        description: The scheduler of the pods.
                        maxLength: 253
                        minLength: 1
                        type: string
                      securityContext:
                        description: >-
                          Fields of the pod's securityContext, such as runAsUser, fsGroup or
                          seLinuxOptions. Each replaces the operator's value.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      sidecars:
                        description: >-
                          Containers that run beside Sealane, such as rspamd. They start before Sealane's
                          container, and stop after it.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      topologySpreadConstraints:
                        description: The pod's topologySpreadConstraints. They replace the operator's.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      volumeMounts:
                        description: >-
                          Further mounts of Sealane's container, as in a container's volumeMounts. Mount
                          nothing at /tmp, or in /etc/sealane or /var/lib/sealane.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      volumes:
                        description: Further volumes, as in a pod's volumes.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                  priorityClassName:
                    description: PriorityClass of the pods.
                    maxLength: 253
                    minLength: 1
                    type: string
                  replicas:
                    default: 2
                    description: >-
                      Number of relay nodes. `kubectl scale relaycluster/NAME --replicas=N` and a
                      HorizontalPodAutoscaler change it. A node that stops finishes its sessions and
                      deliveries, and returns unfinished work to the queue. With 0, no mail is accepted or
                      delivered, but the queue is kept.
                    maximum: 500.0
                    minimum: 0.0
                    type: integer
                  resources:
                    default:
                      limits:
                        memory: 1Gi
                      requests:
                        cpu: 250m
                        memory: 512Mi
                    description: Resources of each pod. The memory limit must be at least bodyBudget plus 256MiB.
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable. It can only be set for containers.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: >-
                                Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                where this field is used. It makes that resource available inside a container.
                              type: string
                            request:
                              description: >-
                                Request is the name chosen for a request in the referenced claim. If empty,
                                everything from the claim is made available, otherwise only the result of this
                                request.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: An amount, such as 500m, 2 or 1Gi.
                          x-kubernetes-int-or-string: true
                        description: "Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                        type: object
                      requests:
                        additionalProperties:
                          description: An amount, such as 500m, 2 or 1Gi.
                          x-kubernetes-int-or-string: true
                        description: "Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                        type: object
                    type: object
                  serviceAccountLogin:
                    description: >-
                      Lets pods log in with a token of their ServiceAccount whose audience is
                      NAME-smtp.NAMESPACE.svc. A Submitter names them in serviceAccounts. See docs/sidecar.md.
                    type: boolean
                  tolerations:
                    description: Tolerations of the pods.
                    items:
                      description: >-
                        The pod this Toleration is attached to tolerates any taint that matches the
                        triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: >-
                            Effect indicates the taint effect to match. Empty means match all taint
                            effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                          type: string
                        key:
                          description: >-
                            Key is the taint key that the toleration applies to. Empty means match all
                            taint keys. If the key is empty, operator must be Exists; this combination means to
                            match all values and all keys.
                          type: string
                        operator:
                          description: >-
                            Operator represents a key's relationship to the value. Valid operators are
                            Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so
                            that a pod can tolerate all taints of a particular category.
                          type: string
                        tolerationSeconds:
                          description: >-
                            TolerationSeconds represents the period of time the toleration (which must be
                            of effect NoExecute, otherwise this field is ignored) tolerates the taint. By
                            default, it is not set, which means tolerate the taint forever (do not evict). Zero
                            and negative values will be treated as 0 (evict immediately) by the system.
                          format: int64
                          type: integer
                        value:
                          description: >-
                            Value is the taint value the toleration matches to. If the operator is Exists,
                            the value should be empty, otherwise just a regular string.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - hostname
                type: object
                x-kubernetes-validations:
                - fieldPath: .expose.clientAddress
                  message: "expose.clientAddress: Lost is not possible with listeners.mx: every client would have an address of the cluster, so SPF and limits per address would use the wrong address, and a rule that trusts internal addresses would create an open relay. Use Local or ProxyProtocol, or turn listeners.mx off"
                  rule: "!(self.listeners.mx && self.expose.clientAddress == 'Lost')"
                - fieldPath: .expose.clientAddress
                  message: "expose.clientAddress: Lost is not possible with listeners.smtpsRelay, which checks clients' addresses as mx does. Use Local or ProxyProtocol"
                  rule: "!(has(self.listeners.smtpsRelay) && self.listeners.smtpsRelay && self.expose.clientAddress == 'Lost')"
                - fieldPath: .listeners
                  message: "certificate.acme needs listeners.https: the CA validates each name on port 443"
                  rule: "!has(self.certificate.acme) || (has(self.listeners.https) && self.listeners.https)"
                - fieldPath: .additionalCertificates
                  message: "additionalCertificates: not possible with certificate.acme: put further names into its names"
                  rule: "!has(self.certificate.acme) || !has(self.additionalCertificates) || self.additionalCertificates.size() == 0"
                - fieldPath: .autoscaling
                  message: "autoscaling: with expose.type HostPort each Kubernetes node can run only one relay node: a HorizontalPodAutoscaler would create pods that cannot be scheduled"
                  rule: "!(self.expose.type == 'HostPort' && has(self.autoscaling))"
              restore:
                description: >-
                  A backup that is restored once, into empty volumes, before policies are applied
                  and relay nodes start. It has no effect on a cluster that is in use.
                properties:
                  backup:
                    description: >-
                      The backup's file name, such as mail-0b7c9f8e-20260101T030000Z.sealane. It may
                      also be a file that `sealane backup create` wrote.
                    maxLength: 255
                    minLength: 1
                    type: string
                  claimName:
                    description: >-
                      The PersistentVolumeClaim that holds the backups. You create it, and the
                      operator never deletes it.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                  hold:
                    description: If set, all restored mail is held with this reason until it is released.
                    maxLength: 200
                    minLength: 1
                    type: string
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Schedule the pod only on Kubernetes nodes with these labels.
                    type: object
                  passphraseSecretRef:
                    description: The backup's passphrase. Every scheduled backup has one.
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
                  podAnnotations:
                    additionalProperties:
                      type: string
                    description: Additional pod annotations.
                    type: object
                  podLabels:
                    additionalProperties:
                      type: string
                    description: Additional pod labels. They cannot override the operator's own.
                    type: object
                  podTemplate:
                    description: "Additions to the pod: environment, volumes, sidecars, affinity and so on."
                    properties:
                      affinity:
                        description: The pod's affinity. The operator's own anti-affinity is added to it.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      dnsConfig:
                        description: Additions to /etc/resolv.conf, as in a pod's dnsConfig.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      env:
                        description: Further environment variables of Sealane's container, as in a container's env.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 128
                        type: array
                        x-kubernetes-list-type: atomic
                      envFrom:
                        description: >-
                          Secrets and ConfigMaps with environment variables of Sealane's container, as in
                          a container's envFrom.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      hostAliases:
                        description: Entries for /etc/hosts, as in a pod's hostAliases.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      initContainers:
                        description: >-
                          Containers that run to completion before Sealane starts, as in a pod's
                          initContainers.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      runtimeClassName:
                        description: The RuntimeClass of the pods.
                        maxLength: 253
                        minLength: 1
                        type: string
                      schedulerName:
                        description: The scheduler of the pods.
                        maxLength: 253
                        minLength: 1
                        type: string
                      securityContext:
                        description: >-
                          Fields of the pod's securityContext, such as runAsUser, fsGroup or
                          seLinuxOptions. Each replaces the operator's value.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      sidecars:
                        description: >-
                          Containers that run beside Sealane, such as rspamd. They start before Sealane's
                          container, and stop after it.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      topologySpreadConstraints:
                        description: The pod's topologySpreadConstraints. They replace the operator's.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      volumeMounts:
                        description: >-
                          Further mounts of Sealane's container, as in a container's volumeMounts. Mount
                          nothing at /tmp, or in /etc/sealane or /var/lib/sealane.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      volumes:
                        description: Further volumes, as in a pod's volumes.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                  resources:
                    default:
                      limits:
                        memory: 1Gi
                      requests:
                        cpu: 250m
                        memory: 512Mi
                    description: >-
                      Resources of the pod. Deriving the key from the passphrase takes 256Mi of
                      memory.
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable. It can only be set for containers.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: >-
                                Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                where this field is used. It makes that resource available inside a container.
                              type: string
                            request:
                              description: >-
                                Request is the name chosen for a request in the referenced claim. If empty,
                                everything from the claim is made available, otherwise only the result of this
                                request.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: An amount, such as 500m, 2 or 1Gi.
                          x-kubernetes-int-or-string: true
                        description: "Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                        type: object
                      requests:
                        additionalProperties:
                          description: An amount, such as 500m, 2 or 1Gi.
                          x-kubernetes-int-or-string: true
                        description: "Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                        type: object
                    type: object
                  s3:
                    description: The location of the backups in S3, instead of claimName.
                    properties:
                      caSecret:
                        description: >-
                          A Secret whose key ca.crt has the only CAs to trust. The default is Mozilla's
                          roots.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      credentialsSecretRef:
                        description: >-
                          A Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and
                          optionally `AWS_SESSION_TOKEN`.
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: The HTTPS URL of a server other than Amazon S3.
                        maxLength: 1024
                        minLength: 1
                        type: string
                      region:
                        description: The bucket's region. The default is us-east-1.
                        maxLength: 64
                        minLength: 1
                        type: string
                      url:
                        description: The bucket and the prefix, as s3://BUCKET/PREFIX. The bucket must exist.
                        maxLength: 900
                        minLength: 1
                        type: string
                      webIdentity:
                        description: >-
                          A role that the pod assumes with a token of its ServiceAccount, instead of
                          credentialsSecretRef.
                        properties:
                          audience:
                            default: sts.amazonaws.com
                            description: The audience of the token.
                            maxLength: 253
                            minLength: 1
                            type: string
                          roleArn:
                            description: >-
                              The ARN of the role. It must trust the ServiceAccount NAME-backup or
                              NAME-restore, where NAME is that of the RelayCluster.
                            maxLength: 2048
                            minLength: 1
                            type: string
                          stsEndpoint:
                            description: The HTTPS URL of a token service other than Amazon STS.
                            maxLength: 1024
                            minLength: 1
                            type: string
                        required:
                        - roleArn
                        type: object
                    required:
                    - url
                    type: object
                    x-kubernetes-validations:
                    - message: "s3: give either credentialsSecretRef or webIdentity"
                      rule: has(self.credentialsSecretRef) != has(self.webIdentity)
                  timeoutSeconds:
                    default: 86400
                    description: >-
                      Seconds after which an unfinished Job counts as failed. Within this time, the
                      restore is tried three times.
                    maximum: 604800.0
                    minimum: 60.0
                    type: integer
                  tolerations:
                    description: Tolerations of the pod.
                    items:
                      description: >-
                        The pod this Toleration is attached to tolerates any taint that matches the
                        triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: >-
                            Effect indicates the taint effect to match. Empty means match all taint
                            effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                          type: string
                        key:
                          description: >-
                            Key is the taint key that the toleration applies to. Empty means match all
                            taint keys. If the key is empty, operator must be Exists; this combination means to
                            match all values and all keys.
                          type: string
                        operator:
                          description: >-
                            Operator represents a key's relationship to the value. Valid operators are
                            Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so
                            that a pod can tolerate all taints of a particular category.
                          type: string
                        tolerationSeconds:
                          description: >-
                            TolerationSeconds represents the period of time the toleration (which must be
                            of effect NoExecute, otherwise this field is ignored) tolerates the taint. By
                            default, it is not set, which means tolerate the taint forever (do not evict). Zero
                            and negative values will be treated as 0 (evict immediately) by the system.
                          format: int64
                          type: integer
                        value:
                          description: >-
                            Value is the taint value the toleration matches to. If the operator is Exists,
                            the value should be empty, otherwise just a regular string.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - backup
                type: object
                x-kubernetes-validations:
                - message: "restore: give either claimName or s3"
                  rule: has(self.claimName) != has(self.s3)
              runAs:
                description: Who chooses the user and group ids of the processes.
                enum:
                - Fixed
                - Platform
                type: string
              telemetry:
                default:
                  logFormat: json
                description: Logs and traces of the pods.
                properties:
                  logFilter:
                    description: The log filter in RUST_LOG syntax, such as info or info,sealane=debug.
                    maxLength: 1024
                    minLength: 1
                    type: string
                  logFormat:
                    default: json
                    description: The log format.
                    enum:
                    - text
                    - json
                    type: string
                  otlpCaSecret:
                    description: >-
                      A Secret whose key `ca.crt` holds the collector's CAs. If absent, public CAs
                      are trusted.
                    maxLength: 253
                    minLength: 1
                    type: string
                  otlpCertificateSecret:
                    description: >-
                      A Secret whose keys `tls.crt` and `tls.key` hold a client certificate for the
                      collector.
                    maxLength: 253
                    minLength: 1
                    type: string
                  otlpCompression:
                    description: "The compression of exports: gzip. If absent, they are not compressed."
                    pattern: ^gzip$
                    type: string
                  otlpEndpoint:
                    description: >-
                      The OTLP collector, such as https://otel-collector.monitoring:4317. If absent,
                      nothing is exported.
                    maxLength: 512
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: "telemetry.otlpEndpoint: write it as https://host:4317, or as http://host:4317 for a collector without TLS"
                      rule: self.matches('^https?://[^/?#]+(/[^?#]*)?$')
                  otlpHeadersSecret:
                    description: >-
                      A Secret whose key `headers` holds header fields for the collector, as
                      name=value lines.
                    maxLength: 253
                    minLength: 1
                    type: string
                  otlpProtocol:
                    description: "The transport: grpc, which is the default, or http/protobuf."
                    pattern: ^(grpc|http/protobuf)$
                    type: string
                  otlpSignals:
                    description: What is exported. If absent, only traces are.
                    items:
                      description: A kind of telemetry.
                      enum:
                      - traces
                      - metrics
                      - logs
                      type: string
                    maxItems: 3
                    type: array
                  sampleRatio:
                    description: The fraction of messages that is traced. If absent, all are.
                    format: double
                    maximum: 1.0
                    minimum: 0.0
                    type: number
                type: object
            required:
            - image
            - relay
            type: object
            x-kubernetes-validations:
            - message: "relay.replicas: 0 switches a HorizontalPodAutoscaler off; remove relay.autoscaling first"
              rule: "!has(self.relay.autoscaling) || self.relay.replicas >= 1"
          status:
            default:
              observedGeneration: -1
            description: The observed state of the cluster. Only the operator writes it.
            properties:
              backup:
                description: >-
                  The results of the backups that spec.backup schedules. The condition
                  BackupSucceeded summarizes them.
                properties:
                  lastFailure:
                    description: The Job and the cause of that failure.
                    type: string
                  lastFailureTime:
                    description: When a backup last failed.
                    format: date-time
                    type: string
                  lastSuccessTime:
                    description: When the last successful backup finished.
                    format: date-time
                    type: string
                type: object
              certificates:
                description: The expiry times of the certificates.
                properties:
                  caNotAfter:
                    description: When the CA certificate expires.
                    format: date-time
                    type: string
                  publicNotAfter:
                    description: When the SMTP server certificate expires.
                    format: date-time
                    type: string
                  workloadNotAfter:
                    description: When the first workload certificate expires.
                    format: date-time
                    type: string
                type: object
              clusterId:
                description: >-
                  The id of the Raft cluster that first answered. The operator refuses to manage
                  a cluster with any other id.
                type: string
              conditions:
                description: >-
                  The conditions Ready, Stalled, Available, Progressing, Degraded, QuorumHealthy,
                  ZoneRedundant, CertificatesReady and PolicySynced, and where they apply
                  VolumeKeyReady, AddressTrustSafe, CaPublished, BackupSucceeded and Restored.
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
              consoleIdentity:
                description: >-
                  Whether the console has an identity. It stays true after spec.console is
                  removed, until the operator has emptied the identity's Secrets.
                type: boolean
              founded:
                default: false
                description: >-
                  Whether the Raft cluster has been bootstrapped. Once true, it stays true, and
                  no node bootstraps another cluster.
                type: boolean
              leaders:
                additionalProperties:
                  minimum: 0.0
                  type: integer
                description: How many queue shards each control-plane node leads.
                type: object
              members:
                description: The control-plane nodes as the control plane reports them, without removed ones.
                items:
                  description: A control-plane node.
                  properties:
                    id:
                      description: The Raft node id. It is stored on the volume, and is never reused.
                      minimum: 0.0
                      type: integer
                    leads:
                      description: Number of queue shards that this node leads.
                      minimum: 0.0
                      type: integer
                    name:
                      description: The node's name, which is also that of its pod.
                      type: string
                    ready:
                      description: Whether the pod is ready, which means that all its replicas are up to date.
                      type: boolean
                    shards:
                      description: Number of queue shards with a replica on this node.
                      minimum: 0.0
                      type: integer
                    state:
                      description: One of spare, active, leaving (with the number of replicas left) and lost.
                      type: string
                    volumeKeyFingerprint:
                      description: >-
                        The fingerprint of the key that opens the node's volume, as the node last
                        reported it.
                      type: string
                    zone:
                      description: The node's zone, from the label topology.kubernetes.io/zone of its pod.
                      type: string
                  required:
                  - id
                  - leads
                  - name
                  - ready
                  - shards
                  - state
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - id
                x-kubernetes-list-type: map
              membersReady:
                description: The numbers of ready and desired control-plane nodes, as ready/desired.
                type: string
              observedGeneration:
                description: >-
                  The generation of the spec that this status describes, or -1 before the
                  operator has seen it.
                format: int64
                type: integer
              policyRevision:
                description: The revision of the policy that is in effect.
                minimum: 0.0
                type: integer
              queue:
                description: Statistics of the mail queue.
                properties:
                  oldestAgeSeconds:
                    default: 0
                    description: Age of the oldest queued message, in seconds.
                    minimum: 0.0
                    type: integer
                  waiting:
                    description: Number of queued messages.
                    minimum: 0.0
                    type: integer
                required:
                - waiting
                type: object
              readyReplicas:
                default: 0
                description: Number of relay pods that are ready to accept mail.
                minimum: 0.0
                type: integer
              replicas:
                default: 0
                description: Number of relay pods.
                minimum: 0.0
                type: integer
              restore:
                description: The progress of spec.restore. The condition Restored has the details.
                properties:
                  phase:
                    description: One of Pending, Restoring, Completed and Skipped. The last two are final.
                    enum:
                    - Pending
                    - Restoring
                    - Completed
                    - Skipped
                    type: string
                required:
                - phase
                type: object
              selector:
                description: Label selector of the relay nodes' pods, for the scale subresource.
                type: string
              shardLeaders:
                additionalProperties:
                  type: string
                description: Which control-plane node leads each queue shard.
                type: object
              step:
                description: The step that the operator is performing, or what it is waiting for.
                type: string
              version:
                description: Image that all pods run.
                type: string
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: "metadata.name: at most 40 characters, a-z, 0-9 and '-', beginning with a letter: the names of Services, pods and certificates are derived from it"
          rule: >-
            self.metadata.name.size() <= 40 &&
            self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.relay.replicas
        statusReplicasPath: .status.replicas
      status: {}
