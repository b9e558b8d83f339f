"""The SDK applications, and the checks of their listeners and subscribers.

An application takes the server list, a user and a password as arguments. It reads one command per
line, and repeats it after `DONE` or `FAILED`:

    LISTEN key                 prints `CONFIG key content` for each notification
    READ key                   prints `VALUE key content`
    SUBSCRIBE service          prints `VIEW service port...` for each notification, with `!` after an unhealthy port
    REGISTER service ip port
    DEREGISTER service ip port (Java only)

It prints `WORKAROUND text` whenever it works around a bug in its SDK.
"""

import itertools
import math
import os
import subprocess
import threading
import time
from collections import Counter
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from cluster import APP_USER, CONFIGS, GROUP, Cluster, Node
from network import GRPC_PORT, HTTP_PORT, RESET, Host, connections
from service import SERVICE_IP, KubernetesService
from writer import INTERVALS, Writer

# `java1` is the 1.x SDK, which uses HTTP long polls and heartbeats. The others use gRPC.
SDKS = ("java", "go", "python", "java1")
# All applications register in this service, and in one that is named after their first node.
# Behind the Kubernetes Service, each is also the only provider of a service with its own name.
SHARED_SERVICE = "shared"
CONVERGENCE_SECONDS = 30
START_SECONDS = 180
# The 1.x SDK polls a list every 10 s, and backs off to this interval after errors or empty lists.
MAX_POLL_SECONDS = 60


@dataclass
class Session:
    """One process of an application, and what its SDK has reported."""

    process: subprocess.Popen[str]
    port: int
    # Whether all nodes and subscribers have listed its instances. From then on, they always must.
    is_live: bool = False
    # After an outage, the time from which its instances may be missing until it has registered again.
    grace_ends: float = math.inf
    # When a subscriber first lacked one of its instances after that time.
    lost_at: float | None = None
    pending: set[str] = field(default_factory=set)
    listening_since: dict[str, float] = field(default_factory=dict)
    configs: dict[str, int] = field(default_factory=dict)
    reads: dict[str, int] = field(default_factory=dict)
    views: dict[str, set[int]] = field(default_factory=dict)
    unhealthy: dict[str, set[int]] = field(default_factory=dict)

    def send(self, command: str) -> None:
        self.pending.add(command)
        if self.process.poll() is None:
            print(command, file=self.process.stdin, flush=True)


class App(Host):
    session: Session

    def __init__(self, sdk: str, home: Node, number: int, suffix: str = "") -> None:
        super().__init__(f"{sdk}-{home}{suffix}", number)
        self.sdk = sdk
        self.home = home
        self.services = [SHARED_SERVICE, home.name]
        self.uses_grpc = sdk != "java1"

    def connections(self) -> Counter[tuple[str, int]]:
        return connections(self.session.process.pid)

    def command(self, tools: Path) -> list[str]:
        directory = tools / self.sdk
        if self.sdk == "go":
            return [f"{directory}/app"]
        if self.sdk == "python":
            return [f"{directory}/bin/python", str(Path(__file__).parent / "apps/app.py")]
        options = "-Xmx96m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData -Duser.home=."
        options += " -Dorg.slf4j.simpleLogger.showDateTime=true -Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS"
        # The 1.x SDK would report the address of the machine's host name, and get no UDP pushes.
        options += f" -Dcom.alibaba.nacos.client.naming.local.ip={self.ip}"
        return ["java", *options.split(), "-cp", f"{directory}:{(directory / 'classpath').read_text()}", "App"]


class Fleet:
    """One application per SDK and node. Each knows all three nodes, or only the Kubernetes Service."""

    def __init__(
        self, cluster: Cluster, writer: Writer, sdks: list[str], tools: Path, directory: Path, *, uses_service: bool
    ) -> None:
        self.cluster, self.writer, self.timeline = cluster, writer, cluster.timeline
        self.services = [SHARED_SERVICE, *(node.name for node in cluster.nodes)]
        pairs = itertools.product(sdks, cluster.nodes)
        self.apps = [App(sdk, home, number) for number, (sdk, home) in enumerate(pairs, 11)]
        # Behind the Kubernetes Service, n0 has a second application per SDK, for the faults to kill.
        self.spares: list[App] = []
        self.kubernetes: KubernetesService | None = None
        if uses_service:
            numbered = enumerate(sdks, 11 + len(self.apps))
            self.spares = [App(sdk, cluster.nodes[0], number, "-spare") for number, sdk in numbered]
            self.apps += self.spares
            for app in self.apps:
                app.services.append(app.name)
                self.services.append(app.name)
            self.kubernetes = KubernetesService(cluster, [*self.apps])
        self.notifications = 0
        self._tools, self._directory = tools, directory
        self._ports = itertools.count(1000)
        self._lock = threading.RLock()
        assert self._start(self.apps), "the applications did not start"
        self.timeline.repeat(1, self._check)

    def steer(self, apps: list[App], target: Node) -> ExitStack:
        """Lets these applications connect only to the target until the returned context exits."""
        stack = ExitStack()
        if self.kubernetes:
            for app in apps:
                stack.enter_context(self.kubernetes.pinned(app, target))
            return stack
        for node in self.cluster.others(target):
            for app in apps:
                # Logins stay possible on every node for gRPC clients.
                port = GRPC_PORT if app.uses_grpc else HTTP_PORT
                stack.enter_context(node.filtering([app], f"--dport {port} -j {RESET}"))
        return stack

    def populate(self, node: Node) -> None:
        """Restarts applications as needed to give the node both connections of each gRPC SDK."""
        present = {app.sdk for app in self.apps if app.connections()[node.ip, GRPC_PORT] >= 2}
        self.restart([app for app in self.apps if app.home is node and app.uses_grpc and app.sdk not in present])

    def restart(self, apps: list[App]) -> None:
        apps = [app for app in apps if app.home.was_ready]
        if not apps:
            return
        self.timeline.log(f"restarting the applications {apps}")
        self.kill(apps)
        self._start(apps)

    def kill(self, apps: list[App]) -> None:
        for app in apps:
            with self._lock:
                app.session.is_live = False
            app.session.process.kill()
            app.session.process.wait()

    def _start(self, apps: list[App]) -> bool:
        def starting() -> list[App]:
            for app in apps:
                # An SDK can give up before it tries the one node that accepts it.
                if app.session.process.poll() is not None:
                    self._spawn(app)
            return [app for app in apps if app.session.pending or len(app.session.configs) < len(INTERVALS)]

        def unlisted() -> list[str]:
            missing = []
            for service in self.services:
                ports = {app.session.port for app in apps if service in app.services}
                missing += [f"{service} on {host}" for host, view in self.lists(service).items() if ports - view]
                live = self.live(service).keys()
                missing += [f"{service} on {app}" for app in apps if live - app.session.views.get(service, set())]
            return missing

        with ExitStack() as stack:
            for app in apps:
                stack.enter_context(self.steer([app], app.home))
                self._spawn(app)
            has_started = self.timeline.expect("app-start", "fleet", START_SECONDS, starting)
        # Behind the Service, an application's own service was empty until now.
        seconds = CONVERGENCE_SECONDS + (MAX_POLL_SECONDS if self.kubernetes else 0)
        is_listed = self.timeline.expect("stale-view", "new instances", seconds, unlisted)
        for app in apps:
            app.session.is_live = True
        return has_started and is_listed

    def _spawn(self, app: App) -> None:
        port = next(self._ports)
        directory = self._directory / "apps" / f"{app}-{port}"
        directory.mkdir(parents=True)
        ips = [SERVICE_IP] if self.kubernetes else [node.ip for node in self.cluster.nodes]
        servers = ",".join(f"{ip}:{HTTP_PORT}" for ip in ips)
        with (directory / "errors.log").open("w") as errors:
            process = subprocess.Popen(
                [*app.wrapper, *app.command(self._tools), servers, APP_USER, self.cluster.password],
                cwd=directory,
                env={"PATH": os.environ["PATH"], "HOME": str(directory)},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
            )
        app.session = session = Session(process, port)
        for service in self.services:
            session.send(f"SUBSCRIBE {service}")
        for service in app.services:
            session.send(f"REGISTER {service} {app.ip} {port}")
        for key in INTERVALS:
            session.send(f"LISTEN {key}")
        threading.Thread(target=self._follow, args=(app, session, directory), daemon=True).start()

    def _follow(self, app: App, session: Session, directory: Path) -> None:
        with (directory / "output.log").open("w", buffering=1) as log:
            for line in session.process.stdout or ():
                log.write(f"{self.timeline.elapsed():6.1f}s {line}")
                with self.timeline.guard():
                    self._handle(app, session, line.split())

    def _handle(self, app: App, session: Session, words: list[str]) -> None:
        match words:
            case ["CONFIG", key, *content]:
                value = int(content[0]) if content else 0
                self._check_order(app, key, session.configs.get(key, 0), value)
                session.configs[key] = value
                self.notifications += 1
            case ["VALUE", key, content]:
                session.reads[key] = int(content)
            case ["VIEW", service, *ports]:
                session.views[service] = {int(port.removesuffix("!")) for port in ports}
                session.unhealthy[service] = {int(port[:-1]) for port in ports if port.endswith("!")}
                self._check_view(app, session, service)
            case ["DONE", "LISTEN", key]:
                session.listening_since[key] = self.timeline.now()
                session.pending.discard(f"LISTEN {key}")
            case ["DONE", *command]:
                session.pending.discard(" ".join(command))
            case ["WORKAROUND", *text]:
                self.timeline.log(f"SDK bug in {app}: {' '.join(text)}")
            case ["FAILED", *command]:
                time.sleep(0.5)
                session.send(" ".join(command))

    def _providers(self, service: str) -> list[App]:
        with self._lock:
            return [app for app in self.apps if app.session.is_live and service in app.services]

    def live(self, service: str) -> dict[int, App]:
        """Returns the instances that must be listed, by port."""
        now = self.timeline.elapsed()
        with self._lock:
            return {app.session.port: app for app in self._providers(service) if now < app.session.grace_ends}

    def lists(self, service: str) -> dict[Host, set[int]]:
        """Returns a service's instances according to each running subscriber and each ready node."""
        running = [app for app in self.apps if app.session.process.returncode is None]
        lists: dict[Host, set[int]] = {app: app.session.views.get(service, set()) for app in running}
        return lists | {node: node.instances(service) or set() for node in self.cluster.nodes if node.was_ready}

    def connections(self) -> Counter[tuple[str, int]]:
        return sum((app.connections() for app in self.apps), Counter())

    def grpc_connections(self) -> list[int]:
        counts = self.connections()
        return [counts[node.ip, GRPC_PORT] for node in self.cluster.nodes]

    def _locate(self, app: App) -> str:
        if self.kubernetes:
            return "behind the Service"
        ips = {ip for ip, port in app.connections() if port == GRPC_PORT or not app.uses_grpc}
        return f"connected to {[node for node in self.cluster.nodes if node.ip in ips]}"

    def _check_order(self, app: App, key: str, previous: int, value: int) -> None:
        # A listener that holds nothing has the value 0, so any version may follow.
        if value < previous:
            detail = f"{key} went from {previous} to {value or 'deleted'}, {self._locate(app)}"
            self.timeline.violation("went-back" if value else "false-deletion", app, detail)

    def _check_view(self, app: App, session: Session, service: str) -> None:
        with self._lock:
            if not session.is_live:
                return
            view = session.views.get(service, set())
            live = self.live(service)
            missing = [owner for port, owner in live.items() if port not in view]
            unhealthy = [owner for port, owner in live.items() if port in session.unhealthy.get(service, ())]
            for late in (owner.session for owner in self._providers(service) if owner.session.port not in live):
                if late.port not in view and late.lost_at is None:
                    late.lost_at = self.timeline.elapsed()
        if missing:
            self.timeline.violation("missing-in-view", app, f"service {service} lacks {missing}")
        # Callers do not use an unhealthy instance. The other faults can delay heartbeats for too long.
        if unhealthy and self.kubernetes:
            self.timeline.violation("unhealthy-in-view", app, f"service {service} has {unhealthy} as unhealthy")

    def _has_dropped_key(self, app: App, key: str) -> bool:
        """Returns whether a gRPC application follows `fast`, but is not registered for another key."""
        if not app.uses_grpc or app.session.configs.get("fast", 0) < self.writer.value("fast") - 1:
            return False
        response = self.cluster.nodes[0].call("GET", f"{CONFIGS}/listener", dataId=key, group=GROUP)
        return response.status == 200 and app.ip not in response.text

    def _check(self) -> None:
        for app in self.apps:
            with self._lock:
                session = app.session
                if session.is_live and session.process.poll() is not None:
                    session.is_live = False
                    self.timeline.violation("app-exit", app, f"exit code {session.process.returncode}")
            if not session.is_live:
                continue
            for service in self.services:
                self._check_view(app, session, service)
            for key, since in list(session.listening_since.items()):
                value = session.configs.get(key, 0)
                superseded = self.writer.superseded_at(key, value)
                if superseded and self.timeline.healthy_seconds(max(since, superseded)) > CONVERGENCE_SECONDS:
                    detail = f"{key} is {value} instead of {self.writer.value(key)}, {self._locate(app)}"
                    if self._has_dropped_key(app, key):
                        detail += "; no node has this listener: see the limits in README.md"
                    self.timeline.violation("stale-listener", app, detail)
