"""Confluent's Python and Go serializers write two versions of a schema with a reference, in each format.

The records pass through topics with full validation. Python, Go and `klamm consume` then read all of them.
"""

import json
import subprocess
import sys
from typing import Any

from cluster import Cluster, running
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import (  # type: ignore[import-untyped]
    descriptor_pb2,
    descriptor_pool,
    json_format,
    message_factory,
)

# The type of the field `note` in each version. The last one is incompatible.
NOTES = [None, "string", "boolean"]
ORDERS: list[dict[str, Any]] = [
    {"customer": {"name": "Zoë"}, **more} for more in ({}, {"note": "gift"}, {"note": True})
]


def message_class(note: str | None) -> Any:
    pool = descriptor_pool.DescriptorPool()
    fields = [{"name": "customer", "number": 1, "type": "TYPE_MESSAGE", "type_name": ".shop.Customer"}]
    if note:
        fields.append({"name": "note", "number": 2, "type": "TYPE_STRING" if note == "string" else "TYPE_BOOL"})
    customer = {"name": "Customer", "field": [{"name": "name", "number": 1, "type": "TYPE_STRING"}]}
    for name, imports, messages in [
        ("shop/customer.proto", [], [customer]),
        ("order.proto", ["shop/customer.proto"], [{"name": "Unused"}, {"name": "Order", "field": fields}]),
    ]:
        pool.Add(
            descriptor_pb2.FileDescriptorProto(
                name=name, package="shop", syntax="proto3", dependency=imports, message_type=messages
            )
        )
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def schema(client: SchemaRegistryClient, kind: str, note: str | None) -> Schema:
    order: dict[str, Any]
    customer: dict[str, Any]
    if kind == "AVRO":
        name = "shop.Customer"
        customer = {"type": "record", "name": name, "fields": [{"name": "name", "type": "string"}]}
        order = {"type": "record", "name": "shop.Order", "fields": [{"name": "customer", "type": name}]}
        order["fields"] += [{"name": "note", "type": note, "default": note == "string" and ""}] if note else []
    else:
        name = "customer.json"
        customer = {"type": "object", "properties": {"name": {"type": "string"}}}
        order = {"title": "Order", "type": "object", "additionalProperties": False}
        order["properties"] = {"customer": {"$ref": name}} | ({"note": {"type": note}} if note else {})
    client.register_schema(name, Schema(json.dumps(customer), kind))
    return Schema(json.dumps(order), kind, [SchemaReference(name, name, 1)])


def serialize(client: SchemaRegistryClient, kind: str, version: int, conf: dict[str, Any]) -> tuple[Any, Any]:
    """Returns the value and the headers."""
    context, note, order = SerializationContext(kind, MessageField.VALUE, []), NOTES[version], ORDERS[version]
    if kind == "PROTOBUF":
        message = message_class(note)
        value = ProtobufSerializer(message, client, conf)(message(**order), context)
    elif kind == "AVRO":
        value = AvroSerializer(client, schema(client, kind, note), conf=conf)(order, context)
    else:
        value = JSONSerializer(schema(client, kind, note), client, conf=conf)(order, context)
    return value, context.headers


def deserialize(client: SchemaRegistryClient, kind: str, message: Any) -> Any:
    value, context = message.value(), SerializationContext(kind, MessageField.VALUE, message.headers())
    if kind == "PROTOBUF":
        return json_format.MessageToDict(ProtobufDeserializer(message_class("string"), {}, client)(value, context))
    if kind == "AVRO":
        return AvroDeserializer(client, schema(client, kind, "string"))(value, context)
    return JSONDeserializer(None, schema_registry_client=client)(value, context)


def check(cluster: Cluster, kind: str) -> None:
    def client(node: int) -> SchemaRegistryClient:
        return SchemaRegistryClient({"url": f"http://{cluster.registries[node]}"})

    def go(*arguments: str) -> list[str]:
        command = [sys.argv[3], f"http://{cluster.registries[2]}", kind, *arguments]
        return subprocess.check_output(command, text=True, timeout=60).splitlines()

    cluster.klamm("topic", "create", kind, "--partitions=1", "--config=klamm.schema.value.validation=full")
    records, expected = [], []
    for version in range(2):
        records.append(serialize(client(0), kind, version, {}))
        records.append((bytes.fromhex(go("write", json.dumps(ORDERS[version]))[0]), []))
        expected += [ORDERS[version]] * 2
    read_by_go = [json.loads(line) for line in go("read", *(value.hex() for value, _ in records))]
    records.append(
        serialize(
            client(1), kind, 1, {"schema.id.serializer": header_schema_id_serializer, "auto.register.schemas": False}
        )
    )
    try:
        serialize(client(0), kind, 2, {})
        raise AssertionError("an incompatible schema was registered")
    except SchemaRegistryError as error:
        assert error.http_status_code == 409 and "note" in error.error_message, error
    assert client(1).get_versions(f"{kind}-value") == [1, 2]

    producer = Producer({"bootstrap.servers": cluster.brokers[0]})
    errors: list[KafkaError | None] = []
    for value, headers in [*records, (records[0][0][:-1], None)]:
        producer.produce(kind, value, headers=headers, on_delivery=lambda failure, _: errors.append(failure))
        producer.flush(30)
    assert [it and it.code() for it in errors] == [None] * len(records) + [KafkaError.INVALID_RECORD], errors
    consumer = Consumer({"bootstrap.servers": cluster.brokers[0], "group.id": kind, "enable.auto.commit": False})
    consumer.assign([TopicPartition(kind, 0, 0)])
    read_by_python = [deserialize(client(1), kind, it) for it in consumer.consume(len(records), 30)]
    consumer.close()
    read_by_klamm = [json.loads(line) for line in cluster.klamm("consume", kind, "-e", "--decode").splitlines()]
    assert read_by_go == expected, read_by_go
    for found in read_by_python, read_by_klamm:
        assert [{key: value for key, value in it.items() if value} for it in found] == [*expected, ORDERS[1]], found
    print(f"{kind}: Python and Go read each other's records in both versions")


if __name__ == "__main__":
    with running() as started:
        for format_name in "AVRO", "PROTOBUF", "JSON":
            check(started, format_name)
