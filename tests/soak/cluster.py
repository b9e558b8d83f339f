"""Three nodes with authentication and encryption at rest, and an administrator's HTTP client."""

import http.client
import json
import os
import secrets
import signal
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import unquote, urlencode

from network import HTTP_PORT, PEER_PORT, Host, run
from timeline import Timeline

DISK_BYTES = 1 << 30
READY_SECONDS = 60
CONFIGS = "/nacos/v1/cs/configs"
GROUP = "DEFAULT_GROUP"
APP_USER = "app"
# The workload reaches these limits within minutes. All timers keep their defaults.
RETENTION = {
    "snapshot_every_bytes": "4MiB",
    "raft_log_keep_bytes": "2MiB",
    "raft_segment_bytes": "512KiB",
    "history_keep": "5m",
    "audit_files": "2",
    "audit_file_bytes": "64KiB",
}


@dataclass
class Response:
    # 0 if there was no response.
    status: int
    text: str
    alarms: list[str] = field(default_factory=list)


class Node(Host):
    def __init__(self, index: int, binary: Path, directory: Path) -> None:
        super().__init__(f"n{index}", index + 1)
        self.binary = binary
        self.data = Path("/run") / self.name
        self.log = directory / f"{self.name}.log"
        self.settings: dict[str, str] = {}
        self.token = ""
        # `None` while the test keeps the node down.
        self.process: subprocess.Popen[bytes] | None = None
        # The result of the last readiness probe.
        self.was_ready = False
        self.data.mkdir()
        run(f"mount -t tmpfs -o size={DISK_BYTES},mode=700 tmpfs {self.data}")

    def start(self) -> None:
        assert not self.is_running(), f"{self} is already running"
        settings = self.settings | {"data_dir": str(self.data), "http_listen": f"{self.ip}:{HTTP_PORT}"}
        environment = {f"QUORATE_{name.upper()}": value for name, value in settings.items()}
        with self.log.open("a") as log:
            print("---- start", file=log, flush=True)
            self.process = subprocess.Popen(
                [*self.wrapper, self.binary, "serve"],
                env=environment | {"PATH": os.environ["PATH"]},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def is_running(self) -> bool:
        process = self.process
        return process is not None and process.poll() is None

    def send_signal(self, number: signal.Signals) -> None:
        if self.process:
            self.process.send_signal(number)

    def stop(self, number: signal.Signals = signal.SIGKILL) -> None:
        process, self.process, self.was_ready = self.process, None, False
        if process:
            process.send_signal(number)
            try:
                process.wait(30)
            finally:
                process.kill()

    def disk_bytes(self) -> int:
        """Returns the used disk space, which includes deleted files that are still open."""
        disk = os.statvfs(self.data)
        return (disk.f_blocks - disk.f_bfree) * disk.f_frsize

    def call(self, method: str, path: str, cas_md5: str = "", **parameters: object) -> Response:
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        headers |= {name: value for name, value in (("accessToken", self.token), ("casMd5", cas_md5)) if value}
        form = urlencode(parameters)
        connection = http.client.HTTPConnection(self.ip, HTTP_PORT, timeout=7)
        try:
            if method == "POST":
                connection.request(method, path, form, headers)
            else:
                connection.request(method, f"{path}?{form}", headers=headers)
            response = connection.getresponse()
            alarms = [unquote(alarm) for alarm in response.headers.get_all("Quorate-Problem", [])]
            return Response(response.status, response.read().decode(), alarms)
        except (OSError, http.client.HTTPException) as error:
            return Response(0, repr(error))
        finally:
            connection.close()

    def readiness(self) -> Response:
        response = self.call("GET", "/nacos/v1/console/health/readiness")
        self.was_ready = response.status == 200
        return response

    def read(self, key: str, **options: str) -> Response:
        return self.call("GET", CONFIGS, dataId=key, group=GROUP, **options)

    def publish(self, key: str, content: str, cas_md5: str = "") -> bool:
        return self.call("POST", CONFIGS, cas_md5, dataId=key, group=GROUP, content=content).text == "true"

    def instances(self, service: str) -> set[int] | None:
        """Returns the ports of the listed instances, or `None` if the request fails."""
        response = self.call("GET", "/nacos/v1/ns/instance/list", serviceName=service)
        return {host["port"] for host in json.loads(response.text)["hosts"]} if response.status == 200 else None

    def raft_state(self) -> dict[str, object]:
        response = self.call("GET", "/nacos/v1/ns/raft/state")
        return json.loads(response.text) if response.status == 200 else {}

    def command(self, line: str) -> subprocess.CompletedProcess[str]:
        """Runs a CLI command as the administrator."""
        return subprocess.run(
            [self.binary, *line.split(), "--server", f"http://{self.ip}:{HTTP_PORT}"],
            env={"QUORATE_TOKEN": self.token, "XDG_CONFIG_HOME": "/nonexistent"},
            capture_output=True,
            text=True,
            timeout=60,
        )


class Cluster:
    def __init__(self, timeline: Timeline, binary: Path, directory: Path) -> None:
        self.timeline = timeline
        self.nodes = [Node(index, binary, directory) for index in range(3)]
        self.password = secrets.token_hex(12)
        for name, content in (("password", self.password), ("secret", secrets.token_hex(16))):
            Path("/run", name).touch(0o600)
            Path("/run", name).write_text(content)
        subprocess.run([binary, *"encryption keygen k1 --out /run/keys".split()], check=True, capture_output=True)
        for node in self.nodes:
            node.settings = RETENTION | {
                "peers": ",".join(f"{peer.ip}:{PEER_PORT}" for peer in self.nodes),
                "auth": "enforce",
                "first_password_file": "/run/password",
                "cluster_secret_file": "/run/secret",
                "encryption_key_file": "/run/keys",
            }
            node.start()
        assert self.wait_ready(*self.nodes), "the cluster did not start"
        self._set_up_access()

    def _set_up_access(self) -> None:
        first = self.nodes[0]
        assert first.read("any").status == 403, "authentication is off"
        assert "quorate_encryption_enabled 1" in first.call("GET", "/metrics").text, "encryption is off"
        self.log_in()
        assert first.token, "the administrator cannot log in"
        for line in (
            f"user add {APP_USER} --password-file /run/password",
            "role grant apps public:*:config/* r",
            "role grant apps public:*:naming/* rw",
            f"role bind apps {APP_USER}",
        ):
            result = first.command(line)
            assert result.returncode == 0, result

    def log_in(self) -> None:
        response = self.nodes[0].call("POST", "/nacos/v1/auth/login", username="nacos", password=self.password)
        if response.status == 200:
            for node in self.nodes:
                node.token = json.loads(response.text)["accessToken"]

    def others(self, *excluded: Node) -> list[Node]:
        return [node for node in self.nodes if node not in excluded]

    def wait_ready(self, *nodes: Node) -> bool:
        """Waits for the nodes, except those that exit. `NodeChecker` reports an exit."""

        def unready() -> dict[Node, str]:
            probes = {node: node.readiness() for node in nodes if node.is_running()}
            return {node: probe.text for node, probe in probes.items() if probe.status != 200}

        return self.timeline.expect("not-ready", "cluster", READY_SECONDS, unready) and all(map(Node.is_running, nodes))

    def elect(self, leader: Node) -> None:
        def problem() -> str:
            if leader.raft_state().get("role") == "LEADER":
                return ""
            result = leader.command(f"cluster transfer-leader {leader.ip}:{PEER_PORT}")
            return result.stderr if result.returncode else ""

        self.timeline.expect("leader-transfer", leader, 30, problem)
