"""Three broker processes with a schema registry, on the loopback interface."""

import json
import os
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any


class Cluster:
    """Takes the binary and six free ports from the command line."""

    def __init__(self, folder: str) -> None:
        self.folder = folder
        self.binary = sys.argv[1]
        addresses = [f"127.0.0.1:{port}" for port in sys.argv[2].split(",")]
        self.brokers, self.registries = addresses[:3], addresses[3:]
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def start(self, node: int) -> None:
        settings = [
            f"node.id={node}",
            f"log.dirs={self.folder}/{node}",
            f"listeners=PLAINTEXT://{self.brokers[node]}",
            "controller.quorum.voters=" + ",".join(f"{n}@{it}" for n, it in enumerate(self.brokers)),
            "min.insync.replicas=2",
            "default.replication.factor=3",
            "klamm.cluster.id=AAAAAAAAAAAAAAAAAAAAAQ",
            "klamm.http.listener=",
            "klamm.schema.registry.enable=true",
            f"klamm.schema.registry.listener={self.registries[node]}",
        ]
        command = [self.binary, "broker", *(f"--set={it}" for it in settings)]
        self.processes[node] = subprocess.Popen(command, env={**os.environ, "KLAMM_LOG": "error"})

    def kill(self, node: int) -> None:
        self.processes[node].kill()
        self.processes[node].wait()

    def rest(self, node: int, target: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        url = f"http://{self.registries[node]}{target}"
        request = urllib.request.Request(url, data, {"Content-Type": "application/json"})
        with urllib.request.urlopen(request, timeout=30) as response:
            return json.load(response)

    def klamm(self, *arguments: str, stdin: str = "") -> str:
        command = [self.binary, *arguments, "--bootstrap", self.brokers[0]]
        return subprocess.check_output(command, input=stdin, text=True, timeout=60)

    def wait(self) -> None:
        deadline = time.monotonic() + 90
        while time.monotonic() < deadline:
            with suppress(OSError):
                for node in range(3):
                    self.rest(node, "/config")
                return
            time.sleep(0.2)
        raise TimeoutError("the registry does not respond on all brokers")


@contextmanager
def running() -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(prefix="klamm-schemas-") as folder:
        cluster = Cluster(folder)
        try:
            for node in range(3):
                cluster.start(node)
            cluster.wait()
            yield cluster
        finally:
            for node in cluster.processes:
                cluster.kill(node)
