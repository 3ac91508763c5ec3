# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: schemas.klamm.io
spec:
  group: klamm.io
  names:
    categories:
    - klamm
    kind: Schema
    plural: schemas
    shortNames:
    - kls
    singular: schema
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.subject
      name: Subject
      type: string
    - jsonPath: .status.version
      name: Version
      type: integer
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
        description: A subject of the schema registry. Each change to the schema registers a version.
        properties:
          spec:
            description: Desired state of a Schema.
            properties:
              clusterRef:
                description: >-
                  The Cluster whose registry holds the schema. Immutable once the schema is
                  registered.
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
              compatibility:
                description: |-
                  The subject's compatibility level. If omitted, the level is left as it is; see
                  `status.compatibility`. The registry's default is `Backward`.
                enum:
                - None
                - Backward
                - BackwardTransitive
                - Forward
                - ForwardTransitive
                - Full
                - FullTransitive
                - null
                type: string
              deletionPolicy:
                default: Retain
                description: |-
                  What deleting this resource does. `Retain` keeps the subject. `SoftDelete` hides it, so that
                  validation rejects its ids. Stored records stay readable with both.
                enum:
                - Retain
                - SoftDelete
                type: string
              deletionProtection:
                description: |-
                  If true, the API server rejects deletion of this resource, and the operator never deletes
                  the subject. If omitted or `Inherit`, the Cluster's `deletionProtection` decides: the resource can be deleted,
                  but a protected Cluster keeps the subject. False lifts the Cluster's protection.
                enum:
                - true
                - false
                - Inherit
                x-kubernetes-preserve-unknown-fields: true
              references:
                description: Registered schemas that this one uses.
                items:
                  description: A schema that another one uses.
                  properties:
                    name:
                      description: The Avro type name, Protobuf import path or JSON Schema `$ref`.
                      maxLength: 1024
                      minLength: 1
                      type: string
                    subject:
                      description: The subject of the referenced schema.
                      maxLength: 512
                      minLength: 1
                      pattern: >-
                        ^[^
                        \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                      type: string
                    version:
                      description: |-
                        Its version. If omitted, the declared or else the latest is used, and each new one registers a version of this
                        schema too.
                      format: int32
                      minimum: 1
                      type: integer
                  required:
                  - name
                  - subject
                  type: object
                maxItems: 100
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              schema:
                description: The text of the schema.
                maxLength: 524288
                minLength: 1
                type: string
              subject:
                description: >-
                  The subject, usually `TOPIC-value`. Defaults to the resource's name. Immutable
                  once the schema is registered.
                maxLength: 512
                minLength: 1
                pattern: >-
                  ^[^
                  \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                type: string
              type:
                default: Avro
                description: The schema language.
                enum:
                - Avro
                - Protobuf
                - JSON
                type: string
            required:
            - clusterRef
            - schema
            type: object
          status:
            default:
              observedGeneration: -1
            description: Observed state of a Schema.
            nullable: true
            properties:
              compatibility:
                description: The compatibility level in effect for the subject, as the registry names it.
                maxLength: 32
                type: string
              conditions:
                description: Current conditions of the Schema. The resource reference lists their reasons.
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
              id:
                description: The id of the last schema that was accepted.
                format: int64
                type: integer
              observedGeneration:
                description: The `metadata.generation` that this status reflects.
                format: int64
                type: integer
              subject:
                description: The subject that this resource manages.
                maxLength: 512
                minLength: 1
                type: string
              version:
                description: Its version in the subject.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: Schema
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.clusterRef
          message: "is immutable once the schema is registered; hint: add a second Schema"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.id)) || (self.spec.clusterRef.name == oldSelf.spec.clusterRef.name && (!has(self.spec.clusterRef.__namespace__) || !has(oldSelf.spec.clusterRef.__namespace__) || self.spec.clusterRef.__namespace__ == oldSelf.spec.clusterRef.__namespace__))"
        - fieldPath: .spec.subject
          message: "is immutable once the schema is registered; hint: add a second Schema"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.id)) || ((has(self.spec.subject) ? self.spec.subject : self.metadata.name) == (has(oldSelf.spec.subject) ? oldSelf.spec.subject : self.metadata.name))"
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      status: {}
