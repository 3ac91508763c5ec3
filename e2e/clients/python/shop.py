"""The applications of a shop, with librdkafka's defaults. Arguments: SETTINGS_FILE ROLE ARGUMENT.

Each prints JSON lines about numbered records. Those that run continuously stop at the end of their
input. A record's key is its number modulo 1000, and its value follows from its number.
"""

import itertools
import json
import random
import sys
import threading
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    AcknowledgeType,
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    ShareConsumer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient
from transfers import send_offsets

SETTINGS: dict[str, Any] = json.loads(Path(sys.argv[1]).read_text())
STOP = threading.Event()
ORDERS_PER_TRANSACTION = 20


def report(event: str, topic: str, number: int, partition: int = 0, offset: int = 0) -> None:
    print(json.dumps([event, topic, number, partition, offset]), flush=True)


def value(topic: str, number: int) -> bytes:
    size = 20_000 if topic == "shop.events" else 100
    return b"%d " % number + random.Random(number).randbytes(size)


def number_of(message: Message) -> int:
    """Checks a record's content, and returns its number."""
    content = message.value() or b""
    number = int(content.split(b" ", 1)[0])
    assert content == value(message.topic() or "", number), f"record {number} has changed"
    return number


def send(producer: Producer, topic: str, number: int, **options: Any) -> None:
    producer.produce(topic, value(topic, number), str(number % 1000), **options)


def ticks(first: str, step: int, seconds: float) -> Iterator[int]:
    return itertools.takewhile(lambda _: not STOP.wait(seconds), itertools.count(int(first), step))


def retrying(call: Callable[[], None]) -> None:
    while True:
        try:
            return call()
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def transaction(producer: Producer, write: Callable[[], None]) -> bool:
    """Returns whether it has committed. One in ten aborts on purpose."""
    producer.begin_transaction()
    try:
        write()
        producer.flush()
        if random.random() > 0.1:
            retrying(producer.commit_transaction)
            return True
    except KafkaException as error:
        print("aborting:", error, file=sys.stderr)
    retrying(producer.abort_transaction)
    return False


def order(first: str) -> None:
    producer = Producer({**SETTINGS, "transactional.id": "shop.checkout"})
    retrying(producer.init_transactions)

    def write(numbers: range) -> None:
        for number in numbers:
            send(producer, "shop.orders", number)

    for start in ticks(first, ORDERS_PER_TRANSACTION, 0.2):
        numbers = range(start, start + ORDERS_PER_TRANSACTION)
        if transaction(producer, partial(write, numbers)):
            for number in numbers:
                report("written", "shop.orders", number)


def bill(_: str) -> None:
    """Writes one invoice for each order."""
    producer = Producer({**SETTINGS, "transactional.id": "shop.billing"})
    retrying(producer.init_transactions)
    group = {"group.id": "shop.billing", "auto.offset.reset": "earliest"}
    consumer = Consumer({**SETTINGS, **group, "enable.auto.commit": False})
    batch: list[Message] = []
    consumer.subscribe(["shop.orders"], on_revoke=lambda *_: batch.clear())

    def positions(messages: Iterator[Message], delta: int) -> list[TopicPartition]:
        offsets = {message.partition() or 0: message.offset() or 0 for message in messages}
        return [TopicPartition("shop.orders", index, at + delta) for index, at in offsets.items()]

    def write() -> None:
        for message in batch:
            send(producer, "shop.invoices", number_of(message))
        send_offsets(producer, consumer, positions(iter(batch), 1))

    while not STOP.wait(0.2):
        batch.clear()
        while len(batch) < 5000 and (message := consumer.poll(0)) is not None:
            if not message.error():
                batch.append(message)
        if not batch:
            continue
        if transaction(producer, write):
            for message in batch:
                report("written", "shop.invoices", number_of(message))
        else:
            for position in positions(reversed(batch), 0):
                consumer.seek(position)
    consumer.close()


def stream(topic: str, per_second: int, first: str) -> None:
    def on_delivery(number: int, error: KafkaError | None, _: Message) -> None:
        assert error is None, error
        report("written", topic, number)

    producer = Producer({**SETTINGS, "enable.idempotence": True})
    for number in ticks(first, 1, 1 / per_second):
        send(producer, topic, number, on_delivery=partial(on_delivery, number))
        producer.poll(0)
    producer.flush()


def work(_: str) -> None:
    """One job in a hundred always fails, and one in ten at its first attempt."""
    group = {"group.id": "shop.workers", "share.acknowledgement.mode": "explicit"}
    with ShareConsumer({**SETTINGS, **group}) as consumer:
        consumer.subscribe(["shop.jobs"])
        while not STOP.is_set():
            for job in consumer.poll(1):
                if job.error():
                    continue
                number = number_of(job)
                fails = number % 100 == 0 or (number % 10 == 1 and job.delivery_count() == 1)
                report("failed" if fails else "done", "shop.jobs", number)
                outcome = AcknowledgeType.RELEASE if fails else AcknowledgeType.ACCEPT
                consumer.acknowledge(job, outcome)
        consumer.commit_sync()


def seed(count: str) -> None:
    """Gives each branch a record, and a group that has read it."""
    producer = Producer({**SETTINGS, "enable.idempotence": True})
    admin = AdminClient(SETTINGS)
    for number in range(int(count)):
        send(producer, f"shop.branch-{number}", number)
    producer.flush()
    for number in range(int(count)):
        name = f"shop.branch-{number}"
        offsets = ConsumerGroupTopicPartitions(name, [TopicPartition(name, 0, 1)])
        admin.alter_consumer_group_offsets([offsets])[name].result()
        report("written", name, number)


def read(_: str) -> None:
    """Reports all committed records, and checks the groups of the branches."""
    options = {"group.id": "shop.audit", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = Consumer({**SETTINGS, **options, "auto.offset.reset": "error"})
    admin = AdminClient(SETTINGS)
    topics = consumer.list_topics().topics
    unread = {(name, index) for name, topic in topics.items() for index in topic.partitions}
    consumer.assign([TopicPartition(name, index, OFFSET_BEGINNING) for name, index in unread])
    while unread:
        message = consumer.poll(120)
        assert message is not None, f"no records from {sorted(unread)[:10]}"
        name, index = message.topic() or "", message.partition() or 0
        if (error := message.error()) is None:
            report("read", name, number_of(message), index, message.offset() or 0)
        else:
            assert error.code() == KafkaError._PARTITION_EOF, error
            unread.discard((name, index))
    for name in topics:
        if name.startswith("shop.branch-"):
            groups = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(name)])
            offsets = [partition.offset for partition in groups[name].result().topic_partitions]
            assert offsets == [1], f"the group {name} has the offsets {offsets}"


def await_end_of_input() -> None:
    # A buffered reader would hold its lock while the interpreter exits.
    with open(0, "rb", buffering=0) as stdin:
        stdin.read()
    STOP.set()


ROLES: dict[str, Callable[[str], None]] = {
    "order": order,
    "bill": bill,
    "track": partial(stream, "shop.events", 40),
    "enqueue": partial(stream, "shop.jobs", 10),
    "work": work,
    "seed": seed,
    "read": read,
}

if __name__ == "__main__":
    threading.Thread(target=await_end_of_input, daemon=True).start()
    ROLES[sys.argv[2]](sys.argv[3])
