"""Nodes that run with the fsync shim, each on its own loopback address."""

import http.client
import json
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import fsync_trace

CONFIGS = "/nacos/v1/cs/configs"
TIMEOUT_SECONDS = 120
LOG_LINES_SHOWN = 30
# The default ports, which are free in the test's network namespace.
HTTP_PORT = 8848
PEER_PORT = 7848
# Small segments are quick to preallocate, and a busy machine must not make a publish time out.
DEFAULT_SETTINGS = {"raft_segment_bytes": "4MiB", "proposal_deadline": "30s"}
# A snapshot and a purge of the log follow every few writes.
SMALL_LOG = {"snapshot_every_bytes": "256KiB", "raft_log_keep_bytes": "64KiB", "raft_segment_bytes": "128KiB"}


class NodeExited(AssertionError):
    """A node has exited on its own."""


@dataclass
class Response:
    # 0 if there was no response.
    status: int
    text: str


def wait_until(description: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {description}")
        time.sleep(0.02)


class Node:
    def __init__(self, directory: Path, ip: str, settings: dict[str, str]) -> None:
        directory.mkdir()
        self.ip = ip
        self.disk = directory / "disk"
        self.data = self.disk / "data"
        self.log = directory / "log"
        self.faults = directory / "faults"
        self.trace_file = directory / "trace"
        self.process: subprocess.Popen[bytes] | None = None
        self.settings = DEFAULT_SETTINGS | settings
        self.settings |= {"data_dir": str(self.data), "http_listen": f"{ip}:{HTTP_PORT}"}
        self.settings |= {"fsync": str(self.faults), "fsync_trace": str(self.trace_file)}
        self.log.touch()

    def start(self) -> None:
        environment = {f"QUORATE_{name.upper()}": value for name, value in self.settings.items()}
        environment["LD_PRELOAD"] = f"{tempfile.gettempdir()}/fsync_shim.so"
        with self.log.open("a") as log:
            command = [os.environ["QUORATE_BINARY"], "serve"]
            self.process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def pause(self) -> None:
        assert self.process
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process = None

    def add_faults(self, *faults: str) -> None:
        """Adds faults that tests/harness/fsync_shim.c describes. The first that matches a path applies."""
        with self.faults.open("a") as file:
            file.writelines(f"{fault}\n" for fault in faults)

    def clear_faults(self) -> None:
        self.faults.unlink()

    def trace(self) -> fsync_trace.Trace:
        return fsync_trace.read(self.trace_file, self.data)

    def call(self, method: str, path: str, **parameters: str) -> Response:
        form = urlencode(parameters)
        connection = http.client.HTTPConnection(self.ip, HTTP_PORT, timeout=TIMEOUT_SECONDS)
        try:
            if method == "POST":
                connection.request(method, path, form, {"Content-Type": "application/x-www-form-urlencoded"})
            else:
                connection.request(method, f"{path}?{form}")
            response = connection.getresponse()
            return Response(response.status, response.read().decode())
        except (OSError, http.client.HTTPException) as error:
            return Response(0, repr(error))
        finally:
            connection.close()

    def write(self, key: str, content: str | None) -> Response:
        """Publishes a config, or deletes it if `content` is `None`."""
        if content is None:
            return self.call("DELETE", CONFIGS, dataId=key, group="G")
        return self.call("POST", CONFIGS, dataId=key, group="G", content=content)

    def publish(self, key: str, content: str) -> None:
        response = self.write(key, content)
        assert response.status == 200, f"publishing {key}: {response}"

    def read(self, key: str) -> str | None:
        """Returns the result of a linearizable read, which it repeats during an election."""
        responses = []

        def is_answered() -> bool:
            responses.append(self.call("GET", CONFIGS, dataId=key, group="G", consistency="linearizable"))
            return responses[-1].status in (200, 404)

        self.wait_until(f"a read of {key}", is_answered)
        return responses[-1].text if responses[-1].status == 200 else None

    def take_snapshot(self) -> None:
        response = self.call("POST", "/quorate/v1/cluster/snapshot")
        assert response.status == 200, response

    def state(self) -> dict[str, Any]:
        response = self.call("GET", "/nacos/v1/ns/raft/state")
        assert response.status == 200, response
        return json.loads(response.text)

    def purged_index(self) -> int:
        return self.state().get("purgedIndex") or 0

    def wait_until(self, description: str, condition: Callable[[], object]) -> None:
        """Waits for the condition, and fails as soon as this node has exited."""

        def holds() -> object:
            if self.process is None or self.process.poll() is not None:
                raise NodeExited(f"{self.ip} exited before {description}")
            return condition()

        wait_until(description, holds)

    def wait_ready(self) -> None:
        self.wait_until("readiness", lambda: self.call("GET", "/nacos/v1/console/health/readiness").status == 200)


def start_all(nodes: list[Node]) -> None:
    """Starts the stopped nodes, and waits until all are ready."""
    for node in nodes:
        if node.process is None:
            node.start()
    for node in nodes:
        node.wait_ready()


@contextmanager
def cluster(count: int, settings: dict[str, str] | None = None) -> Iterator[list[Node]]:
    """Yields nodes that have not been started. Adds the ends of their logs to an exception."""
    addresses = [f"127.0.0.{number + 2}" for number in range(count)]
    peers = {"peers": ",".join(f"{ip}:{PEER_PORT}" for ip in addresses)} if count > 1 else {}
    with ExitStack() as cleanup:
        directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        nodes = [Node(directory / ip, ip, peers | (settings or {})) for ip in addresses]
        for node in nodes:
            cleanup.callback(node.kill)
        try:
            yield nodes
        except Exception as error:
            for node in nodes:
                error.add_note("\n".join([f"---- {node.ip}", *node.log.read_text().splitlines()[-LOG_LINES_SHOWN:]]))
            raise
