# Appends the records of postgres.yaml to the Iceberg table `shop.orders`. The sink coordinates its commits in the topic.
apiVersion: klamm.io/v1alpha1
kind: Topic
metadata: {name: iceberg.orders}
spec: {clusterRef: {name: demo}, partitions: 1}
---
apiVersion: klamm.io/v1alpha1
kind: Connector
metadata: {name: orders-table}
spec:
  connectRef: {name: pipelines}
  class: org.apache.iceberg.connect.IcebergSinkConnector
  config:
    topics: shop.public.orders
    # Without this, the table also gets the records of the source's aborted transactions.
    consumer.override.isolation.level: read_committed
    value.converter: org.apache.pulsar.kafka.shade.io.confluent.connect.avro.AvroConverter
    value.converter.schema.registry.url: ${klamm:schema.registry.url}
    iceberg.tables: shop.orders
    iceberg.tables.evolve-schema-enabled: "true"
    iceberg.tables.auto-create-enabled: "true"
    iceberg.control.topic: iceberg.orders
    iceberg.control.group-id-prefix: iceberg.orders.
    iceberg.coordinator.transactional.prefix: iceberg.orders.
    iceberg.control.commit.interval-ms: "10000"
    iceberg.kafka.session.timeout.ms: "10000"
    iceberg.kafka.transaction.timeout.ms: "20000"
    iceberg.catalog.catalog-impl: org.apache.iceberg.jdbc.JdbcCatalog
    iceberg.catalog.uri: jdbc:postgresql://${secret:shop-database:PGHOST}:${secret:shop-database:PGPORT}/${secret:shop-database:PGDATABASE}
    iceberg.catalog.jdbc.user: ${secret:shop-database:PGUSER}
    iceberg.catalog.jdbc.password: ${secret:shop-database:PGPASSWORD}
    iceberg.catalog.io-impl: org.apache.iceberg.aws.s3.S3FileIO
    iceberg.catalog.warehouse: ${secret:lake:WAREHOUSE}
    iceberg.catalog.client.region: ${secret:lake:AWS_REGION}
    iceberg.catalog.s3.endpoint: ${secret:lake:AWS_ENDPOINT_URL}
    iceberg.catalog.s3.path-style-access: "true"
    iceberg.catalog.s3.access-key-id: ${secret:lake:AWS_ACCESS_KEY_ID}
    iceberg.catalog.s3.secret-access-key: ${secret:lake:AWS_SECRET_ACCESS_KEY}
