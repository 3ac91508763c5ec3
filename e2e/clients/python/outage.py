"""A worker that releases jobs while a file exists. Arguments: BOOTSTRAP GROUP FILE."""

import sys
from pathlib import Path

from confluent_kafka import AcknowledgeType, ShareConsumer


def main() -> None:
    brokers, group, outage = sys.argv[1:]
    config = {
        "bootstrap.servers": brokers,
        "group.id": group,
        "share.acknowledgement.mode": "explicit",
    }
    with ShareConsumer(config) as consumer:
        consumer.subscribe(["jobs"])
        while True:
            for job in consumer.poll(1):
                fails = Path(outage).exists()
                print("failed" if fails else "done", (job.value() or b"").decode(), flush=True)
                outcome = AcknowledgeType.RELEASE if fails else AcknowledgeType.ACCEPT
                consumer.acknowledge(job, outcome)


if __name__ == "__main__":
    main()
