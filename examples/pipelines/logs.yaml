# Writes the lines in the topic `logs` to S3 as Parquet files, in a directory per day. They form the table `logs.lines`.
apiVersion: klamm.io/v1alpha1
kind: Topic
metadata: {name: logs}
spec: {clusterRef: {name: demo}, partitions: 3}
---
apiVersion: klamm.io/v1alpha1
kind: Topic
metadata: {name: iceberg.logs}
spec: {clusterRef: {name: demo}, partitions: 1}
---
apiVersion: klamm.io/v1alpha1
kind: Connector
metadata: {name: logs-archive}
spec:
  connectRef: {name: pipelines}
  class: org.apache.iceberg.connect.IcebergSinkConnector
  config:
    topics: logs
    key.converter: org.apache.kafka.connect.storage.StringConverter
    value.converter: org.apache.kafka.connect.storage.StringConverter
    # A row has the record's text and timestamp.
    transforms: line,time
    transforms.line.type: org.apache.kafka.connect.transforms.HoistField$Value
    transforms.line.field: line
    transforms.time.type: org.apache.kafka.connect.transforms.InsertField$Value
    transforms.time.timestamp.field: time
    iceberg.tables: logs.lines
    iceberg.tables.default-partition-by: day(time)
    iceberg.tables.auto-create-enabled: "true"
    iceberg.control.topic: iceberg.logs
    iceberg.control.group-id-prefix: iceberg.logs.
    iceberg.coordinator.transactional.prefix: iceberg.logs.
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
