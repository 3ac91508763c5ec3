"""Logs in with librdkafka, produces the input and consumes it again. See ../README.md."""

import sys
import time
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer


def token(_config: str) -> tuple[str, float]:
    return Path("token").read_text(), time.time() + 600


def on_error(error: KafkaError) -> None:
    if error.code() == KafkaError._AUTHENTICATION:
        raise KafkaException(error)


def settings(broker: str, mechanism: str) -> dict[str, Any]:
    common: dict[str, Any] = {
        "bootstrap.servers": broker,
        "ssl.ca.location": "ca.crt",
        "error_cb": on_error,
    }
    if mechanism == "SSL":
        return common | {
            "security.protocol": "SSL",
            "ssl.certificate.location": "alice.crt",
            "ssl.key.location": "alice.key",
        }
    common |= {"security.protocol": "SASL_SSL", "sasl.mechanism": mechanism}
    if mechanism == "OAUTHBEARER":
        return common | {"oauth_cb": token}
    password = Path("password").read_text()
    return common | {"sasl.username": "alice", "sasl.password": password}


def main(broker: str, mechanism: str, topic: str) -> None:
    common = settings(broker, mechanism)
    producer = Producer(common | {"enable.idempotence": True})
    count = 0
    for line in sys.stdin:
        producer.produce(topic, line.strip().encode())
        while len(producer):
            producer.poll(0.1)
        count += 1
    consumer = Consumer(common | {"group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    for message in consumer.consume(count, 60):
        if message.error():
            raise KafkaException(message.error())
        print((message.value() or b"").decode())
    consumer.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
