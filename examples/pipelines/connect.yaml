# A cluster with a schema registry, and the workers that run the three pipelines. See README.md.
apiVersion: klamm.io/v1alpha1
kind: Cluster
metadata: {name: demo}
spec:
  replicas: 3
  storage: {size: 10Gi}
  schemaRegistry: {}
  template:
    resources: {requests: {cpu: 100m}, limits: {memory: 512Mi}}
---
apiVersion: klamm.io/v1alpha1
kind: Connect
metadata: {name: pipelines}
spec:
  clusterRef: {name: demo}
  replicas: 2
  exactlyOnce: true
  template:
    # One worker runs all three pipelines while the other restarts.
    resources: {requests: {cpu: 100m}, limits: {memory: 1536Mi}}
  plugins:
    - {name: avro, image: "registry.example.com/plugin-avro:1", localPath: plugins/avro}
    - {name: debezium, image: "registry.example.com/plugin-debezium:1", localPath: plugins/debezium}
    - {name: iceberg, image: "registry.example.com/plugin-iceberg:1", localPath: plugins/iceberg}
  config:
    # Workers start faster if they do not scan the plugins' classes.
    plugin.discovery: service_load
    # On a quiet topic, Iceberg's sink takes part in a commit only this often.
    offset.flush.interval.ms: "5000"
    # The partitions of a killed worker's sinks move after this time.
    consumer.session.timeout.ms: "10000"
  secrets: [shop-database, lake]
  # Iceberg's sink has Kafka clients of its own. Their topics, groups and transactional ids begin with `iceberg.`.
  producer:
    topics: ["shop.*", "iceberg.*"]
    transactionalIds: ["iceberg.*"]
  consumer:
    topics: ["shop.*", "iceberg.*", logs]
    groups: ["iceberg.*"]
