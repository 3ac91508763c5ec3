# Captures each change of the PostgreSQL table `orders` as an Avro record.
apiVersion: klamm.io/v1alpha1
kind: Topic
metadata: {name: shop.public.orders}
spec:
  clusterRef: {name: demo}
  partitions: 3
  validation: {value: Full}
---
apiVersion: klamm.io/v1alpha1
kind: Topic
metadata: {name: shop.heartbeat}
spec: {clusterRef: {name: demo}, partitions: 1}
---
apiVersion: klamm.io/v1alpha1
kind: Connector
metadata: {name: shop}
spec:
  connectRef: {name: pipelines}
  class: io.debezium.connector.postgresql.PostgresConnector
  config:
    exactly.once.support: required
    plugin.name: pgoutput
    database.hostname: ${secret:shop-database:PGHOST}
    database.port: ${secret:shop-database:PGPORT}
    database.dbname: ${secret:shop-database:PGDATABASE}
    database.user: ${secret:shop-database:PGUSER}
    database.password: ${secret:shop-database:PGPASSWORD}
    topic.prefix: shop
    table.include.list: public.orders
    # The default would also publish Iceberg's catalog, which is in the same database.
    publication.autocreate.mode: filtered
    # PostgreSQL keeps all WAL after the position of the last record, so a quiet table needs heartbeats. The query
    # gives each a new position, with a message in the WAL that needs no table and is sent to no topic.
    heartbeat.interval.ms: "10000"
    heartbeat.action.query: SELECT pg_logical_emit_message(true, 'heartbeat', '')
    message.prefix.exclude.list: heartbeat
    topic.heartbeat.name: shop.heartbeat
    # By default Debezium retries a lost connection forever, while its task appears to run.
    errors.max.retries: "0"
    retriable.restart.connector.wait.ms: "1000"
    # A record is the new row, with the columns __op, __lsn and __deleted.
    transforms: row
    transforms.row.type: io.debezium.transforms.ExtractNewRecordState
    transforms.row.add.fields: op,lsn
    transforms.row.delete.tombstone.handling.mode: rewrite
    value.converter: org.apache.pulsar.kafka.shade.io.confluent.connect.avro.AvroConverter
    value.converter.schema.registry.url: ${klamm:schema.registry.url}
