"""Generated schemas and values pass through the command line and through Confluent's Python and Go serializers.

Arguments: BINARY PORTS GO_CLIENT FIRST_SEED SEEDS. Each seed gives one schema per format, which is tried with and
without automatic registration on a topic with full validation.
"""

import json
import random
import subprocess
import sys
from pathlib import Path
from typing import Any

import avro_cases
import json_cases
import protobuf_cases
from cases import Case
from cluster import Cluster, running
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext


class Trip:
    def __init__(self, cluster: Cluster, case: Case, registers: bool) -> None:
        self.cluster, self.case, self.registers = cluster, case, registers
        self.client = SchemaRegistryClient({"url": f"http://{cluster.registries[0]}"})
        self.context = SerializationContext(case.name, MessageField.VALUE)
        self.schema = Schema(case.text, case.kind, [SchemaReference(case.reference[0], case.reference[0], 1)])

    def register_ahead(self) -> None:
        """Only Protobuf serializers register the schemas that theirs references."""
        case, (name, text) = self.case, self.case.reference
        if not (self.registers and case.kind == "PROTOBUF"):
            self.client.register_schema(name, Schema(text, case.kind))
        if not self.registers:
            file = Path(self.cluster.folder, f"{case.name}.schema")
            file.write_text(case.text)
            arguments = [f"{case.name}-value", str(file), f"--type={case.kind.lower()}", f"--reference={name}={name}:1"]
            self.cluster.klamm("schema", "register", *arguments)

    def serialize(self, conf: dict[str, Any]) -> list[Any]:
        serializer: Any
        if self.case.kind == "AVRO":
            serializer = AvroSerializer(self.client, self.schema, conf=conf)
        elif self.case.kind == "JSON":
            serializer = JSONSerializer(self.schema, self.client, conf=conf)
        else:
            serializer = ProtobufSerializer(type(self.case.values[0][0]), self.client, conf)
        return [serializer(value, self.context) for value, _ in self.case.values]

    def write_with_python(self) -> list[bytes]:
        return self.serialize({"auto.register.schemas": self.registers})

    def read_with_python(self, records: list[bytes]) -> list[Any]:
        # A consumer's own client, because the cache of a producer's has schemas in another format.
        client = SchemaRegistryClient({"url": f"http://{self.cluster.registries[2]}"})
        deserializer: Any
        if self.case.kind == "AVRO":
            deserializer = AvroDeserializer(client, return_record_name=True)
        elif self.case.kind == "JSON":
            deserializer = JSONDeserializer(None, schema_registry_client=client)
        else:
            deserializer = ProtobufDeserializer(type(self.case.values[0][0]), {}, client)
        return [deserializer(it, self.context) for it in records]

    def rewrite_with_go(self, records: list[bytes]) -> list[bytes]:
        case, url = self.case, f"http://{self.cluster.registries[1]}"
        descriptors = f"{self.cluster.folder}/{case.name}.binpb"
        # The text that Go registers has all fields first, so it loses the positions of messages among them.
        mode = "latest" if case.nesting == "anywhere" else "register" if self.registers else "lookup"
        arguments = [case.name, mode, descriptors, case.message, *(it.hex() for it in records)]
        lines = subprocess.check_output([sys.argv[3], url, case.kind, "rewrite", *arguments], text=True, timeout=60)
        return [bytes.fromhex(it) for it in lines.split()]

    def produce(self, records: list[bytes]) -> None:
        producer = Producer({"bootstrap.servers": self.cluster.brokers[0]})
        errors: list[KafkaError | None] = []
        for value in records:
            producer.produce(self.case.name, value, on_delivery=lambda error, _: errors.append(error))
        producer.flush(30)
        assert [it and it.str() for it in errors] == [None] * len(records), errors

    def consume(self, count: int) -> list[Any]:
        consumer = Consumer(
            {"bootstrap.servers": self.cluster.brokers[0], "group.id": "-", "enable.auto.commit": False}
        )
        consumer.assign([TopicPartition(self.case.name, 0, 0)])
        records = [it.value() for it in consumer.consume(count, 30)]
        consumer.close()
        return records

    def encode(self, lines: str) -> None:
        message = [f"--message={self.case.message}"] if self.case.message else []
        self.cluster.klamm("produce", self.case.name, "--encode", *message, stdin=lines)

    def run(self) -> int:
        """Returns the number of records."""
        case, count = self.case, len(self.case.values)
        self.cluster.klamm(
            "topic", "create", case.name, "--partitions=1", "--config=klamm.schema.value.validation=full"
        )
        self.register_ahead()
        by_python = self.write_with_python()
        self.produce(by_python)
        self.encode("".join(json.dumps(value) + "\n" for _, value in case.values))
        self.produce(self.rewrite_with_go(self.consume(2 * count)[count:]))
        if case.kind == "PROTOBUF" and self.registers:
            # Go's version may have a map before a nested message, in which case the command line writes for Java.
            for version in self.client.get_versions(f"{case.name}-value")[1:]:
                self.cluster.klamm("schema", "delete", f"{case.name}-value", str(version))
        self.encode(self.cluster.klamm("consume", case.name, "--exit-at-end", "--decode"))
        # Python's own reading shows the branches of unions, and is otherwise the value that was written.
        expected = self.read_with_python(by_python) if case.kind == "AVRO" else [it for it, _ in case.values]
        found = self.read_with_python(self.consume(6 * count))
        assert len(found) == 6 * count, len(found)
        for index, value in enumerate(found):
            writer = ["Python", "klamm", "Go"][index // count % 3] + ", decoded and encoded" * (index >= 3 * count)
            assert is_same(value, expected[index % count]), f"{writer}: {value!r}\nexpected {expected[index % count]!r}"
        return len(found)


def is_same(one: Any, other: Any) -> bool:
    """Unlike `==`, this tells 1 from 1.0 and from True."""
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(is_same(it, other[key]) for key, it in one.items())
    if isinstance(one, list | tuple) and isinstance(other, list | tuple):
        return len(one) == len(other) and all(map(is_same, one, other))
    return type(one) is type(other) and one == other


def main(cluster: Cluster) -> None:
    first, records = int(sys.argv[4]), 0
    seeds = range(first, first + int(sys.argv[5]))
    for seed in seeds:
        for registers in True, False:
            suffix = f"{seed}_{'automatic' if registers else 'ahead'}"
            # A file that is registered ahead is found only if its nested messages come first.
            nesting = ["last", "anywhere", "first"][seed % 3] if registers else "first"
            for case in [
                avro_cases.generate(random.Random(seed), f"avro_{suffix}"),
                json_cases.generate(random.Random(seed), f"json_{suffix}"),
                protobuf_cases.generate(random.Random(seed), f"protobuf_{suffix}", Path(cluster.folder), nesting),
            ]:
                try:
                    records += Trip(cluster, case, registers).run()
                except Exception as error:
                    error.add_note(f"in {case.name} {case.message}\n{case.text}\n{case.reference[1]}")
                    raise
    print(f"{len(seeds)} seeds: {6 * len(seeds)} topics and {records} records kept their values")


if __name__ == "__main__":
    with running() as started:
        main(started)
