"""The faults. Each starts from a healthy cluster and removes its cause before it returns."""

import errno
import json
import random
import signal
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial

import checks
import outage
from cluster import DISK_BYTES, READY_SECONDS, Node
from damage import DAMAGE
from fleet import CONVERGENCE_SECONDS, Fleet
from network import HTTP_PORT, PEER_PORT, RESET, run
from timeline import Effect

LOADER = "/nacos/v2/core/loader"
# Outlasts the listeners' deadline and the 45 s after which a failed node's instances are removed.
SHORT_SECONDS = 60
# Without a quorum, clients search for a better node for up to 100 s before they settle.
NO_QUORUM_SECONDS = 140
# Outlasts every timer. The longest keeps most of a service's instances for 3 minutes.
LONG_SECONDS = 200
# The on-disk store is at most 10 s behind the log.
STORE_DELAY_SECONDS = 12
# After two minutes, every grace period that began with the outage has ended.
OUTAGE_SECONDS = 130
# Providers are killed this long before an outage ends.
KILL_LEAD_SECONDS = 20


class Scenario:
    """One run of a fault. Only `FULL_RESTARTS`, `LOST_TAIL` and `SERVICE` kill or starve the steady node, n0."""

    def __init__(self, fleet: Fleet, rng: random.Random, seconds: int) -> None:
        self.fleet, self.rng, self.seconds = fleet, rng, seconds
        self.cluster, self.writer, self.timeline = fleet.cluster, fleet.writer, fleet.timeline
        self.steady = self.cluster.nodes[0]
        self.victim, self.other = rng.sample(self.cluster.others(self.steady), 2)

    @contextmanager
    def _down(self, nodes: list[Node], *effects: Effect) -> Iterator[None]:
        with self.timeline.fault(f"{nodes} killed", *effects):
            # Pause all victims first, so that none reacts to the death of another.
            for node in nodes:
                node.send_signal(signal.SIGSTOP)
            for node in nodes:
                node.stop()
            try:
                yield
            finally:
                for node in nodes:
                    if node.process is None:
                        node.start()

    def _cut(self, node: Node, peers: list[Node], rule: str = "-j DROP") -> ExitStack:
        stack = ExitStack()
        stack.enter_context(node.filtering([*peers], rule))
        for peer in peers:
            stack.enter_context(peer.filtering([node], rule))
        return stack

    def _isolate(self, node: Node, seconds: float, *effects: Effect) -> None:
        with self.timeline.fault(f"{node} isolated", *effects):
            with self._cut(node, self.cluster.others(node)):
                time.sleep(seconds)

    @contextmanager
    def _all_isolated(self) -> Iterator[None]:
        with self.timeline.fault("all nodes isolated", Effect.NO_QUORUM):
            with self._cut(self.steady, [self.victim, self.other]), self._cut(self.victim, [self.other]):
                yield

    def _prepare(self, leader: Node | None = None) -> None:
        self.fleet.populate(self.victim)
        leader = leader or self.rng.choice(self.cluster.nodes)
        self.cluster.elect(leader)
        self.timeline.log(f"leader {leader}, gRPC connections {self.fleet.grpc_connections()}")

    def _wait_listening(self, node: Node) -> None:
        deadline = self.timeline.now() + READY_SECONDS
        while node.is_running() and node.readiness().status == 0 and self.timeline.now() < deadline:
            time.sleep(0.02)

    def _create_everywhere(self) -> list[str]:
        """Creates one key for every 20 s of the fault, and waits until all nodes have them."""
        keys = [self.writer.create() for _ in range(self.seconds // 20)]
        for node in self.cluster.nodes:
            self.writer.verify(node)
        return keys

    def isolate(self) -> None:
        self._prepare()
        self._isolate(self.victim, self.seconds)

    def isolate_then_move(self) -> None:
        """Sends Go and Java clients that have the majority's writes to an isolated node."""
        node, fleet = self.victim, self.fleet
        apps = [app for app in fleet.apps if app.sdk in ("go", "java")]
        with self.timeline.fault(f"{node} isolated"), self._cut(node, self.cluster.others(node)):
            key = self.writer.create()
            for app in apps:
                app.session.send(f"LISTEN {key}")
            time.sleep(self.seconds / 2)
            for peer in self.cluster.others(node):
                for name, client in json.loads(peer.call("GET", f"{LOADER}/current").text).items():
                    is_selected = any(app.ip == client["metaInfo"]["remoteIp"] for app in apps)
                    if is_selected and client["labels"]["module"] == "config":
                        target = f"{node.ip}:{HTTP_PORT}"
                        peer.call("GET", f"{LOADER}/reloadClient", connectionId=name, redirectAddress=target)
            time.sleep(self.seconds / 2)

    def disk_full(self) -> None:
        self._prepare()
        data = self.victim.data
        with self.timeline.fault(f"{self.victim} has a full disk"), ExitStack() as stack:
            run(f"mount -o remount,size={self.victim.disk_bytes() + (32 << 20)} {data}")
            stack.callback(run, f"mount -o remount,size={DISK_BYTES} {data}")
            ballast = stack.enter_context((data / "ballast").open("wb", buffering=0))
            stack.callback((data / "ballast").unlink)
            # The node first uses up two preallocated segments, which takes about 10 s.
            deadline = self.timeline.now() + self.seconds + 10
            while self.timeline.now() < deadline:
                try:
                    ballast.write(bytes(1 << 18))
                except OSError as error:
                    assert error.errno == errno.ENOSPC, error
                    time.sleep(0.05)

    def node_down(self) -> None:
        self._prepare()
        with self._down([self.victim]):
            time.sleep(self.seconds)

    def kill_leader(self) -> None:
        self.cluster.elect(self.victim)
        with self._down([self.victim]):
            time.sleep(self.rng.uniform(0, self.seconds))

    def pause_leader(self) -> None:
        self.cluster.elect(self.victim)
        with self.timeline.fault(f"{self.victim} paused"):
            self.victim.send_signal(signal.SIGSTOP)
            time.sleep(self.seconds)
            self.victim.send_signal(signal.SIGCONT)

    def no_quorum(self) -> None:
        keys = self._create_everywhere()
        with self._all_isolated():
            checks.served_without_quorum(self.fleet, keys, self.seconds)

    def brief_no_quorum(self) -> None:
        """Restores the quorum while the clients still search for a better node."""
        with self._all_isolated():
            time.sleep(self.rng.uniform(self.seconds / 2, self.seconds))
        # The grace periods of the clients' old registrations end only now.
        time.sleep(CONVERGENCE_SECONDS)

    def two_down(self) -> None:
        keys = self._create_everywhere()
        with self._down([self.victim, self.other], Effect.NO_QUORUM):
            checks.served_without_quorum(self.fleet, keys, self.seconds)

    def broken_link(self, is_one_way: bool = False, is_to_leader: bool = False) -> None:
        self._prepare(self.other if is_to_leader else self.steady)
        # A node fetches instances from their owner, so the target is the node that has clients.
        source, target = self.other, self.victim
        if is_to_leader and self.rng.random() < 0.5:
            source, target = target, source
        name = f"link {source} {'->' if is_one_way else '<->'} {target} broken"
        with self.timeline.fault(name):
            # Dropping all packets in one direction would also break the target's own connections.
            one_way = target.filtering([source], f"--dport {PEER_PORT} -j DROP")
            with one_way if is_one_way else self._cut(source, [target]):
                time.sleep(self.seconds)
                alarms = source.readiness().alarms
                self.timeline.log(f"alarms of {source}: {alarms}")
                if not is_to_leader and not any(target.ip in alarm and "link" in alarm for alarm in alarms):
                    self.timeline.violation("no-link-alarm", source, f"no alarm names the link to {target}")

    def blocked_leader(self) -> None:
        """Blocks the peers' connections to the leader, which can still replicate over its own."""
        self._prepare(self.victim)
        with self.timeline.fault(f"peer port of {self.victim} blocked"):
            with self.victim.filtering(self.cluster.others(self.victim), f"--dport {PEER_PORT} -j DROP"):
                time.sleep(self.seconds)

    def restart(self) -> None:
        """Restarts a node that missed writes, delays its peers, and sends HTTP clients to it."""
        node, fleet = self.victim, self.fleet
        pollers = [app for app in fleet.apps if not app.uses_grpc]
        with self._down([node]), ThreadPoolExecutor(3) as pool:
            key = self.writer.create()
            for app in pollers:
                app.session.send(f"LISTEN {key}")
            self.timeline.expect(
                "stale-listener",
                key,
                CONVERGENCE_SECONDS,
                lambda: [app for app in pollers if key not in app.session.configs],
            )
            time.sleep(9)
            with self._cut(node, self.cluster.others(node), f"--dport {PEER_PORT} -j {RESET}"):
                probes = [pool.submit(checks.first_list_is_complete, fleet, node)] + [
                    pool.submit(checks.first_config_is_current, fleet, node, name, self.writer.value(name))
                    for name in ("fast", key)
                ]
                node.start()
                self._wait_listening(node)
                with fleet.steer(pollers, node):
                    time.sleep(2)
            for probe in probes:
                probe.result()

    def restart_alone(self) -> None:
        keys = self._create_everywhere()
        with self._down(self.cluster.nodes, Effect.NO_QUORUM):
            self.victim.start()
            self.timeline.log(f"{self.victim} starts alone")
            checks.first_list_is_complete(self.fleet, self.victim)
            checks.served_without_quorum(self.fleet, keys, self.seconds)

    def kill_all(self) -> None:
        with self._down(self.cluster.nodes, Effect.NO_QUORUM):
            time.sleep(self.rng.uniform(0, self.seconds))

    def rolling_restart(self) -> None:
        for node in (self.steady, self.victim, self.other):
            with self.timeline.fault(f"{node} restarts"):
                node.stop(signal.SIGTERM)
                # As when a pod is replaced, the clients have moved before the node is back.
                time.sleep(10)
                node.start()
                self.cluster.wait_ready(node)
        checks.rebalanced(self.fleet)

    def damage(self, kind: str) -> None:
        self.cluster.elect(self.rng.choice(self.cluster.nodes))
        with self._down([self.victim]):
            self.timeline.log(f"{kind} on {self.victim}")
            DAMAGE[kind](self.victim.data)

    def lost_tail(self, kind: str) -> None:
        """Leaves a write on one stopped node only, and runs a damaged and a lagging node without it."""
        intact, damaged, lagging = self.steady, self.victim, self.other
        with self._down([lagging]), ExitStack() as stack:
            with self.writer.lock:
                self.writer.create()
                # Zeroed records look like a power loss, unless the store proves that they existed.
                time.sleep(STORE_DELAY_SECONDS)
                stack.enter_context(self._down([intact, damaged], Effect.NO_QUORUM))
            self.timeline.log(f"{kind} on {damaged}, which starts with {lagging}")
            DAMAGE[kind](damaged.data)
            damaged.start()
            lagging.start()
            time.sleep(15)
            self.writer.verify(lagging)

    def kill_during_catch_up(self) -> None:
        """Kills the leader as a node returns that needs a snapshot. The quorum then needs that node."""
        self.cluster.elect(self.other)
        with self._down([self.victim]):
            time.sleep(self.seconds - 30)
        self._wait_listening(self.victim)
        time.sleep(self.rng.uniform(0, 0.3))
        with self._down([self.other]):
            time.sleep(30)

    def kill_during_repair(self) -> None:
        self.damage(self.rng.choice(list(DAMAGE)))
        self._wait_listening(self.victim)
        time.sleep(self.rng.uniform(0, 0.3))
        with self._down([self.victim]):
            pass

    def isolate_during_repair(self) -> None:
        self.damage(self.rng.choice(list(DAMAGE)))
        # The damaged node withholds its vote, so the other two may both be needed.
        self._isolate(self.other, self.seconds, Effect.NO_QUORUM)

    def isolate_in_turn(self) -> None:
        """Isolates a node to which clients have just moved, while the first one catches up."""
        self._prepare()
        self._isolate(self.victim, self.seconds - SHORT_SECONDS)
        self._isolate(self.other, SHORT_SECONDS)

    def disk_full_then_kill(self) -> None:
        self.disk_full()
        with self._down([self.other]):
            time.sleep(30)

    def hosts_vanish(self, restarts_all: bool = False) -> None:
        """Takes two hosts away behind the Kubernetes Service, and kills providers meanwhile."""
        fleet, gone = self.fleet, [self.victim, self.other]
        doomed = fleet.spares + [app for app in fleet.apps if app.home is self.other]
        # An earlier fault can have moved the survivor's clients.
        fleet.restart([app for app in fleet.apps if app.home is self.steady and app.uses_grpc and app not in doomed])
        self.cluster.elect(self.rng.choice(self.cluster.nodes))
        with ExitStack() as counters:
            with self.timeline.fault(f"hosts of {gone} gone", Effect.NO_QUORUM):
                with self.victim.unplugged(), self.other.unplugged():
                    for node in gone:
                        node.stop()
                    time.sleep(self.seconds - KILL_LEAD_SECONDS)
                    self.timeline.log(f"killing the applications {doomed}")
                    fleet.kill(doomed)
                    time.sleep(KILL_LEAD_SECONDS)
                    if restarts_all:
                        self.steady.stop()
                counters.enter_context(outage.counting_registrations(fleet))
                for node in self.cluster.nodes if restarts_all else gone:
                    node.start()
                ended = outage.wait_for_end(fleet)
            outage.follow_recovery(fleet, doomed, ended)
        fleet.restart(doomed)

    def kill_providers(self) -> None:
        # Quorate briefly keeps the instances of a connection that lasted less than 4 s.
        time.sleep(5)
        outage.killed_providers_disappear(self.fleet, self.fleet.spares)
        self.fleet.restart(self.fleet.spares)


@dataclass(frozen=True)
class Fault:
    inject: Callable[[Scenario], None]
    # The duration, or an estimate for a fault that has its own timing.
    seconds: int


_LASTING: dict[str, Callable[[Scenario], None]] = {
    "isolate": Scenario.isolate,
    "disk-full": Scenario.disk_full,
    "node-down": Scenario.node_down,
    "no-quorum": Scenario.no_quorum,
    "two-down": Scenario.two_down,
    "broken-link": Scenario.broken_link,
}
SHORT = {
    name: Fault(inject, NO_QUORUM_SECONDS if name in ("no-quorum", "two-down") else SHORT_SECONDS)
    for name, inject in _LASTING.items()
}
LONG = {f"long-{name}": Fault(inject, LONG_SECONDS) for name, inject in _LASTING.items()}
LINKS = {
    "brief-no-quorum": Fault(Scenario.brief_no_quorum, SHORT_SECONDS),
    "one-way-link": Fault(partial(Scenario.broken_link, is_one_way=True), SHORT_SECONDS),
    "broken-leader-link": Fault(partial(Scenario.broken_link, is_to_leader=True), SHORT_SECONDS),
    "one-way-leader-link": Fault(partial(Scenario.broken_link, is_one_way=True, is_to_leader=True), SHORT_SECONDS),
    "blocked-leader": Fault(Scenario.blocked_leader, SHORT_SECONDS),
}
CRASHES = {
    "restart": Fault(Scenario.restart, 15),
    "kill-leader": Fault(Scenario.kill_leader, 10),
    "pause-leader": Fault(Scenario.pause_leader, 10),
}
LOG_DAMAGE = {kind: Fault(partial(Scenario.damage, kind=kind), 5) for kind in DAMAGE}
SECOND_FAULTS = {
    "kill-during-catch-up": Fault(Scenario.kill_during_catch_up, 110),
    "kill-during-repair": Fault(Scenario.kill_during_repair, 5),
    "isolate-during-repair": Fault(Scenario.isolate_during_repair, 20),
    "isolate-then-move": Fault(Scenario.isolate_then_move, SHORT_SECONDS),
    "isolate-in-turn": Fault(Scenario.isolate_in_turn, 95),
    "disk-full-then-kill": Fault(Scenario.disk_full_then_kill, 30),
}
FULL_RESTARTS = {
    "kill-all": Fault(Scenario.kill_all, 10),
    "restart-alone": Fault(Scenario.restart_alone, NO_QUORUM_SECONDS),
    "rolling-restart": Fault(Scenario.rolling_restart, 120),
}
LOST_TAIL = {f"lost-tail-{kind}": Fault(partial(Scenario.lost_tail, kind=kind), 35) for kind in DAMAGE}
# For these faults, the applications know only the address of a Kubernetes Service.
SERVICE = {
    "service-outage": Fault(Scenario.hosts_vanish, OUTAGE_SECONDS),
    "service-long-outage": Fault(Scenario.hosts_vanish, 300),
    "service-full-restart": Fault(partial(Scenario.hosts_vanish, restarts_all=True), OUTAGE_SECONDS),
    "service-kill-providers": Fault(Scenario.kill_providers, 40),
}

GROUPS = {
    "short": SHORT,
    "long": LONG,
    "links": LINKS,
    "crashes": CRASHES,
    "log-damage": LOG_DAMAGE,
    "second-faults": SECOND_FAULTS,
    "full-restarts": FULL_RESTARTS,
    "lost-tail": LOST_TAIL,
    "service": SERVICE,
}
FAULTS = {name: fault for group in GROUPS.values() for name, fault in group.items()}
