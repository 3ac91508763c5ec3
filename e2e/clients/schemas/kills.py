"""Registers schemas through three brokers while they are killed. No id may be lost or used twice."""

import itertools
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException

from cluster import Cluster, running

ROUNDS = 8


def register(cluster: Cluster, client: int, done: threading.Event) -> list[tuple[str, int]]:
    """Clients on different brokers share their names in pairs, so they also race for the same schema."""
    acknowledged = []
    for number in itertools.takewhile(lambda _: not done.is_set(), itertools.count()):
        name = f"s{client // 2}_{number}"
        body = {"schema": json.dumps({"type": "fixed", "name": name, "size": 1})}
        try:
            acknowledged.append((name, cluster.rest(client % 3, f"/subjects/{name}/versions", body)["id"]))
        except (OSError, HTTPException):
            time.sleep(0.1)
    return acknowledged


def main() -> None:
    done = threading.Event()
    with running() as cluster, ThreadPoolExecutor(6) as pool:
        clients = [pool.submit(register, cluster, client, done) for client in range(6)]
        try:
            for number in range(ROUNDS):
                time.sleep(2)
                topic = json.loads(cluster.klamm("topic", "describe", "__schema_registry", "-o", "json"))
                leader = topic["partitions"][0]["leader"]
                victims = [0, 1, 2] if number % 4 == 3 or leader is None else [leader]
                for node in victims:
                    cluster.kill(node)
                time.sleep(1)
                for node in victims:
                    cluster.start(node)
                cluster.wait()
        finally:
            done.set()
        acknowledged = {pair for client in clients for pair in client.result()}
        assert len(acknowledged) > 10 * ROUNDS
        for node in range(3):
            stored = cluster.rest(node, "/schemas")
            assert len({it["id"] for it in stored}) == len({it["subject"] for it in stored}) == len(stored)
            assert acknowledged <= {(json.loads(it["schema"])["name"], it["id"]) for it in stored}
        print(f"{len(acknowledged)} acknowledged schemas after {ROUNDS} rounds of kills: no id lost or used twice")


if __name__ == "__main__":
    main()
