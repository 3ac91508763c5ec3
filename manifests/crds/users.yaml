# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: users.klamm.io
spec:
  group: klamm.io
  names:
    categories:
    - klamm
    kind: User
    plural: users
    shortNames:
    - klu
    singular: user
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.principal
      name: Principal
      type: string
    - jsonPath: .status.secretName
      name: Secret
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Status
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: One principal's credential, ACLs and quotas, with a Secret for its application.
        properties:
          spec:
            description: Desired state of a User.
            properties:
              acls:
                description: >-
                  Additional ACLs. ACLs of this principal that the resource does not declare are
                  removed.
                items:
                  description: Allows or denies operations on a resource.
                  properties:
                    deny:
                      default: false
                      description: If true, the operations are denied, even if another rule allows them.
                      type: boolean
                    host:
                      description: The client IP address that the rule applies to. Defaults to all.
                      maxLength: 64
                      pattern: ^(\*|[0-9a-fA-F.:/]+)$
                      type: string
                    name:
                      description: Name of the resource, or `*` for all. Must be omitted for `Cluster`.
                      maxLength: 255
                      minLength: 1
                      pattern: >-
                        ^[^
                        \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                      type: string
                    operations:
                      description: |-
                        Any of `All`, `Read`, `Write`, `Create`, `Delete`, `Alter`, `Describe`, `ClusterAction`,
                        `DescribeConfigs`, `AlterConfigs` and `IdempotentWrite`.
                      items:
                        description: Operations, with their codes in the Kafka protocol.
                        enum:
                        - All
                        - Read
                        - Write
                        - Create
                        - Delete
                        - Alter
                        - Describe
                        - ClusterAction
                        - DescribeConfigs
                        - AlterConfigs
                        - IdempotentWrite
                        type: string
                      maxItems: 11
                      minItems: 1
                      type: array
                    prefix:
                      default: false
                      description: If true, the rule applies to all names that begin with `name`.
                      type: boolean
                    resource:
                      description: Type of the resource.
                      enum:
                      - Topic
                      - Group
                      - Cluster
                      - TransactionalId
                      type: string
                  required:
                  - operations
                  - resource
                  type: object
                maxItems: 1024
                type: array
              adoptExisting:
                description: "An older spelling: true means `existing: Adopt`, and false `Fail`."
                type: boolean
              authentication:
                description: The user's credential.
                properties:
                  passwordSecretRef:
                    description: A Secret in this namespace that holds the password. By default one is generated.
                    properties:
                      key:
                        description: Key within the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9][a-z0-9.-]*$
                        type: string
                    required:
                    - key
                    - name
                    type: object
                  rotation:
                    description: |-
                      Set this to a new value to replace the generated credential. Connections that use the old
                      one are closed.
                    maxLength: 64
                    minLength: 1
                    type: string
                  serviceAccountName:
                    description: >-
                      The ServiceAccount, for that type. Defaults to the resource's name. Immutable
                      once the user exists.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9][a-z0-9.-]*$
                    type: string
                  type:
                    description: |-
                      `SCRAM`: a password, for the principal `User:NAME`. `TLS`: a certificate, for
                      `User:CN=NAME`. `External`: no credential or Secret, only ACLs and quotas for `User:NAME`,
                      such as an OAuth subject. `ServiceAccount`: the token of a pod in this namespace, for
                      `User:system:serviceaccount:NAMESPACE:NAME`; a ConfigMap takes the place of the Secret. Immutable once the user exists.
                    enum:
                    - SCRAM
                    - TLS
                    - External
                    - ServiceAccount
                    type: string
                required:
                - type
                type: object
              clusterRef:
                description: The Cluster that the user belongs to. Immutable once the user exists.
                properties:
                  name:
                    description: The Cluster's name.
                    maxLength: 253
                    minLength: 1
                    type: string
                  namespace:
                    description: The Cluster's namespace. Defaults to the namespace of this resource.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              consumer:
                description: "Allows consuming: `Read` and `Describe`."
                properties:
                  groups:
                    description: Consumer group ids. A trailing `*` makes an id a prefix.
                    items:
                      maxLength: 255
                      minLength: 1
                      pattern: >-
                        ^[^
                        \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                      type: string
                    maxItems: 256
                    type: array
                  topics:
                    description: Topic names. A trailing `*` makes a name a prefix.
                    items:
                      maxLength: 250
                      minLength: 1
                      pattern: ^[a-zA-Z0-9._-]*\*?$
                      type: string
                    maxItems: 256
                    minItems: 1
                    type: array
                required:
                - topics
                type: object
              deletionProtection:
                description: |-
                  If true, the API server rejects deletion of this resource, so that a mistaken uninstall does not
                  revoke the login. Deleting the namespace still revokes it. The Cluster's protection does not apply.
                type: boolean
              existing:
                description: |-
                  What to do if the user already has a password or ACLs. `Adopt` replaces them, and `Fail` reports
                  `Conflict`. Defaults to `Adopt`, except in a Helm release, whose rollback would delete that user. A
                  User outside the Cluster's namespace never adopts.
                enum:
                - Adopt
                - Fail
                type: string
              listener:
                description: |-
                  The listener that the Secret's settings connect to. Defaults to the first one that accepts
                  this type of credential.
                maxLength: 15
                minLength: 1
                type: string
              mountPath:
                description: |-
                  Where the application mounts the Secret, for the paths in `librdkafka.properties`. Defaults
                  to `/etc/klamm-user`.
                maxLength: 512
                pattern: ^/\S+$
                type: string
              producer:
                description: "Allows producing: `Write` and `Describe`."
                properties:
                  topics:
                    description: Topic names. A trailing `*` makes a name a prefix.
                    items:
                      maxLength: 250
                      minLength: 1
                      pattern: ^[a-zA-Z0-9._-]*\*?$
                      type: string
                    maxItems: 256
                    minItems: 1
                    type: array
                  transactionalIds:
                    description: Transactional ids. A trailing `*` makes an id a prefix.
                    items:
                      maxLength: 255
                      minLength: 1
                      pattern: >-
                        ^[^
                        \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                      type: string
                    maxItems: 256
                    type: array
                required:
                - topics
                type: object
              quotas:
                description: Limits per broker, shared by all of the user's connections.
                properties:
                  consumerByteRate:
                    description: Bytes fetched per second, for example `10Mi`.
                    maxLength: 24
                    maximum: 999999999999999
                    minimum: 0
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                    x-kubernetes-int-or-string: true
                  producerByteRate:
                    description: Bytes produced per second, for example `10Mi`.
                    maxLength: 24
                    maximum: 999999999999999
                    minimum: 0
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                    x-kubernetes-int-or-string: true
                  requestPercentage:
                    description: Request handling time, as a percentage of one thread.
                    format: int32
                    maximum: 100000
                    minimum: 1
                    type: integer
                type: object
              secretName:
                description: >-
                  Name of the generated Secret. Defaults to the resource's name. Immutable once
                  the user exists.
                maxLength: 253
                minLength: 1
                pattern: ^[a-z0-9][a-z0-9.-]*$
                type: string
              secretTemplate:
                description: >-
                  Labels and annotations for the generated Secret, for example for a tool that
                  replicates it.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Additional annotations. Klamm's own take precedence.
                    maxProperties: 32
                    type: object
                  labels:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Additional labels. Klamm's own take precedence.
                    maxProperties: 32
                    type: object
                type: object
              username:
                description: |-
                  The user name in Kafka. Defaults to the resource's name. Outside the Cluster's namespace,
                  it is prefixed with the namespace and a dot. Immutable once the user exists.
                maxLength: 255
                minLength: 1
                pattern: >-
                  ^[^
                  \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                type: string
            required:
            - authentication
            - clusterRef
            type: object
            x-kubernetes-validations:
            - fieldPath: .authentication.serviceAccountName
              message: requires type ServiceAccount
              rule: "!has(self.authentication.serviceAccountName) || self.authentication.type == 'ServiceAccount'"
            - fieldPath: .authentication.type
              message: "ServiceAccount has no Secret, and takes its user name from the token; hint: remove username, secretName, secretTemplate and rotation"
              rule: >-
                self.authentication.type != 'ServiceAccount' || !(has(self.username) ||
                has(self.secretName) || has(self.secretTemplate) || has(self.authentication.rotation))
            - fieldPath: .existing
              message: "contradicts adoptExisting; hint: remove adoptExisting"
              rule: "!has(self.existing) || !has(self.adoptExisting) || self.adoptExisting == (self.existing == 'Adopt')"
            - fieldPath: .authentication.passwordSecretRef
              message: "requires type SCRAM and excludes rotation; hint: to rotate the password, change it in your Secret"
              rule: "!has(self.authentication.passwordSecretRef) || (self.authentication.type == 'SCRAM' && !has(self.authentication.rotation))"
            - fieldPath: .acls
              message: need a name, except for the resource Cluster, which takes none
              rule: "!has(self.acls) || self.acls.all(it, has(it.name) == (it.resource != 'Cluster'))"
          status:
            default:
              observedGeneration: -1
            description: Observed state of a User.
            nullable: true
            properties:
              clusterCA:
                description: >-
                  SHA-256 fingerprint of the newest cluster CA in the Secret. A CA replacement
                  waits for it.
                maxLength: 64
                type: string
              conditions:
                description: Current conditions of the User. The resource reference lists their reasons.
                items:
                  description: One aspect of the resource's current state.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed, RFC 3339.
                      format: date-time
                      maxLength: 40
                      type: string
                    message:
                      default: ""
                      description: Human-readable details, with a hint if action is needed.
                      maxLength: 4096
                      type: string
                    observedGeneration:
                      description: The `metadata.generation` that this condition reflects.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      maxLength: 64
                      minLength: 1
                      type: string
                    status:
                      description: "Status of the condition: `True`, `False`, or `Unknown` if it cannot be determined."
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Type of the condition, for example `Ready`.
                      maxLength: 64
                      minLength: 1
                      type: string
                  required:
                  - lastTransitionTime
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              configMapName:
                description: For a ServiceAccount, the ConfigMap with the client settings.
                maxLength: 253
                type: string
              notAfter:
                description: When the certificate in the Secret expires (RFC 3339).
                format: date-time
                maxLength: 40
                type: string
              observedGeneration:
                description: The `metadata.generation` that this status reflects.
                format: int64
                type: integer
              principal:
                description: The principal that this resource manages.
                maxLength: 512
                type: string
              revoked:
                description: Whether the login was revoked because the User is no longer permitted.
                type: boolean
              secretName:
                description: The Secret with the credential and client settings.
                maxLength: 253
                type: string
            type: object
        required:
        - spec
        title: User
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.clusterRef
          message: "is immutable once the user exists; hint: create a new User"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.principal)) || (self.spec.clusterRef.name == oldSelf.spec.clusterRef.name && (!has(self.spec.clusterRef.__namespace__) || !has(oldSelf.spec.clusterRef.__namespace__) || self.spec.clusterRef.__namespace__ == oldSelf.spec.clusterRef.__namespace__))"
        - fieldPath: .spec.username
          message: "is immutable once the user exists; hint: create a new User"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.principal)) || ((has(self.spec.username) ? self.spec.username : self.metadata.name) == (has(oldSelf.spec.username) ? oldSelf.spec.username : self.metadata.name))"
        - fieldPath: .spec.secretName
          message: "is immutable once the user exists; hint: create a new User"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.principal)) || ((has(self.spec.secretName) ? self.spec.secretName : self.metadata.name) == (has(oldSelf.spec.secretName) ? oldSelf.spec.secretName : self.metadata.name))"
        - fieldPath: .spec.authentication.type
          message: "is immutable once the user exists; hint: create a new User"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.principal)) || (self.spec.authentication.type == oldSelf.spec.authentication.type)"
        - fieldPath: .spec.authentication.serviceAccountName
          message: "is immutable once the user exists; hint: create a new User"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.principal)) || ((has(self.spec.authentication.serviceAccountName) ? self.spec.authentication.serviceAccountName : self.metadata.name) == (has(oldSelf.spec.authentication.serviceAccountName) ? oldSelf.spec.authentication.serviceAccountName : self.metadata.name))"
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      status: {}
