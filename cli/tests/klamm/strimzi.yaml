apiVersion: kafka.strimzi.io/v1beta2
kind: Kafka
metadata: {name: shop}
spec:
  kafka:
    version: 4.1.0
    resources: {limits: {cpu: 2}}
    config: {min.insync.replicas: 2, example.plugin.password: hunter2}
    authorization: {type: simple, superUsers: [CN=admin]}
    listeners:
      - {name: internal, port: 9092, type: internal, tls: true, authentication: {type: scram-sha-512}}
      - {name: kerberos, port: 9093, type: internal, tls: true, authentication: {type: custom}}
      - name: outside
        port: 9094
        type: ingress
        tls: true
        authentication: {type: tls}
        configuration: {class: nginx, hostTemplate: "b{nodeId}.example.org", bootstrap: {host: kafka.example.org}}
  cruiseControl: {}
---
apiVersion: v1
kind: List
items:
  - apiVersion: kafka.strimzi.io/v1beta2
    kind: KafkaNodePool
    metadata: {name: voters, labels: {strimzi.io/cluster: shop}}
    spec: {replicas: 3, roles: [controller], storage: {type: persistent-claim, size: 5Gi}}
  - apiVersion: kafka.strimzi.io/v1beta2
    kind: KafkaNodePool
    metadata: {name: data, labels: {strimzi.io/cluster: shop}}
    spec:
      replicas: 4
      roles: [broker]
      storage: {type: jbod, volumes: [{id: 0, type: persistent-claim, size: 1Ti, class: fast}, {size: 2Ti}]}
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaTopic
metadata: {name: orders, labels: {strimzi.io/cluster: shop, team: checkout}}
spec: {partitions: 12, replicas: 3, config: {retention.ms: 7200000}}
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaUser
metadata: {name: app, labels: {strimzi.io/cluster: shop}}
spec:
  authentication: {type: tls}
  quotas: {producerByteRate: 1048576, controllerMutationRate: 10}
  authorization:
    type: simple
    acls: [{resource: {type: topic, name: hr., patternType: prefix}, operations: [All], type: deny}]
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaBridge
metadata: {name: bridge}
