"""Checks of the nodes: continuous ones, those that belong to one fault, and those after each fault."""

import itertools
import re
import shutil
import time
from collections import Counter
from contextlib import ExitStack

from cluster import READY_SECONDS, Node
from fleet import CONVERGENCE_SECONDS, SHARED_SERVICE, App, Fleet
from network import GRPC_PORT, HTTP_PORT
from outage import MOVE_GRACE_SECONDS
from writer import INTERVALS

DIVERGENCE = re.compile("diverge|state hash", re.IGNORECASE)
REBALANCE_SECONDS = 300
# Without a quorum, an application first searches for a better node: each of its two gRPC connections
# may try each node ten times. In the last third of the fault, it must have settled.
MAX_SEARCH_CONNECTS = 60
MAX_SETTLED_CONNECTS = 3
# An idle 1.x application sends about one packet with data per second.
MAX_HTTP_PACKETS_PER_SECOND = 4
MARKER_PORTS = itertools.count(30000)


class NodeChecker:
    """Watches one node's process, alarms and instance lists."""

    def __init__(self, fleet: Fleet, node: Node) -> None:
        self.fleet, self.node, self.timeline = fleet, node, fleet.timeline
        self.lists = 0
        self._was_ready = True
        self._services = itertools.cycle(fleet.services[1:])
        self.timeline.repeat(1, self._check)

    def _check(self) -> None:
        node = self.node
        process = node.process
        if process and process.poll() is not None and node.process is process:
            last_line = node.log.read_text().strip().splitlines()[-1]
            self.timeline.violation("node-exit", node, f"exit code {process.returncode}: {last_line}")
        services = (SHARED_SERVICE, next(self._services)) if self._was_ready else ()
        live = {service: self.fleet.live(service) for service in services}
        lists = {service: node.instances(service) for service in services}
        probe = node.readiness()
        for alarm in filter(DIVERGENCE.search, probe.alarms):
            self.timeline.violation("divergence-alarm", node, alarm)
        if self._was_ready != (probe.status == 200):
            self._was_ready = probe.status == 200
            self.timeline.log(f"{node} is {'ready' if self._was_ready else 'not ready'}")
        # A list counts if the node was ready, and the instance live, both before and after it.
        for service, listed in lists.items():
            if listed is not None and self._was_ready:
                self.lists += 1
                lost = live[service].keys() - listed
                if missing := [app for port, app in self.fleet.live(service).items() if port in lost]:
                    self.timeline.violation("missing-on-node", node, f"service {service} lacks {missing}")


def first_config_is_current(fleet: Fleet, node: Node, key: str, expected: int) -> None:
    """Checks a starting node's first answer against a value that was acknowledged before its start."""
    deadline = fleet.timeline.now() + READY_SECONDS
    while (response := node.read(key)).status not in (200, 404) and fleet.timeline.now() < deadline:
        time.sleep(0.05)
    if response.status != 200 or int(response.text) < expected:
        detail = f"returned {response.status} {response.text.strip()!r} instead of {expected}"
        fleet.timeline.violation("stale-after-restart", f"{node} {key}", detail)


def first_list_is_complete(fleet: Fleet, node: Node) -> None:
    """Checks a starting node's first instance list, whether or not the node is ready."""
    deadline = fleet.timeline.now() + READY_SECONDS
    while (listed := node.instances(SHARED_SERVICE)) is None and fleet.timeline.now() < deadline:
        time.sleep(0.05)
    if missing := [app for port, app in fleet.live(SHARED_SERVICE).items() if port not in (listed or ())]:
        fleet.timeline.violation("stale-after-restart", f"{node} instances", f"the list lacks {missing}")


def served_without_quorum(fleet: Fleet, keys: list[str], seconds: float) -> None:
    """Checks for `seconds` that the applications can read each key in turn and do not retry in a loop."""
    timeline = fleet.timeline

    def unserved(key: str) -> list[App]:
        apps = [app for app in fleet.apps if key not in app.session.reads]
        for app in apps:
            if not app.session.pending:
                app.session.send(f"READ {key}")
        return apps

    running = [node for node in fleet.cluster.nodes if node.is_running()]
    started = timeline.elapsed()
    totals = [Counter[str]()]
    with ExitStack() as stack:
        for node in running:
            # Rules without a target only count.
            stack.enter_context(node.filtering([*fleet.apps], f"--dport {GRPC_PORT} --syn"))
            if pollers := [app for app in fleet.apps if not app.uses_grpc]:
                stack.enter_context(node.filtering([*pollers], f"--dport {HTTP_PORT} --tcp-flags PSH PSH"))
        for number, key in enumerate(keys, 1):
            time.sleep(max(0, started + seconds * number / len(keys) - timeline.elapsed()))
            timeline.expect("not-served", "fleet", 15, lambda: unserved(key))
            totals.append(sum((node.matched_packets() for node in running), Counter[str]()))
    counts = {app: [new[app.ip] - old[app.ip] for old, new in itertools.pairwise(totals)] for app in fleet.apps}
    timeline.log(f"new gRPC connections, or HTTP packets for 1.x, per {seconds / len(keys):.0f} s: {counts}")
    for app, series in counts.items():
        if app.uses_grpc:
            loops = sum(series) > MAX_SEARCH_CONNECTS or sum(series[-(len(series) // 3) :]) > MAX_SETTLED_CONNECTS
        else:
            loops = sum(series) > MAX_HTTP_PACKETS_PER_SECOND * (timeline.elapsed() - started)
        if loops:
            timeline.violation("reconnect-loop", app, f"attempts over time: {series}")


def rebalanced(fleet: Fleet) -> None:
    """Waits until every node has between a half and one and a half times its share of connections."""
    share = 2 * sum(app.uses_grpc for app in fleet.apps) / len(fleet.cluster.nodes)

    def imbalance() -> list[int]:
        counts = fleet.grpc_connections()
        return counts if any(abs(count - share) > share / 2 for count in counts) else []

    fleet.timeline.log(f"gRPC connections before rebalancing: {fleet.grpc_connections()}")
    fleet.timeline.expect("unbalanced", "cluster", REBALANCE_SECONDS, imbalance)
    fleet.timeline.log(f"gRPC connections after rebalancing: {fleet.grpc_connections()}")


def udp_pushes_arrive(fleet: Fleet) -> None:
    """Checks that the 1.x applications acknowledge pushes. Without any, they would pass by polling."""

    def problem() -> str:
        metrics = "".join(node.call("GET", "/metrics").text for node in fleet.cluster.nodes)
        is_acknowledged = re.search("^quorate_naming_udp_acknowledged_total [1-9]", metrics, re.MULTILINE)
        return "" if is_acknowledged else "no UDP push was acknowledged"

    if not all(app.uses_grpc for app in fleet.apps):
        fleet.timeline.expect("no-udp-push", "fleet", CONVERGENCE_SECONDS, problem)


def recovered(fleet: Fleet) -> None:
    """Checks that nodes and clients are back to normal, and repairs them otherwise for the next fault."""
    cluster, timeline = fleet.cluster, fleet.timeline
    if not (cluster.wait_ready(*cluster.nodes) and _replicas_match(fleet)):
        _repair_nodes(fleet)
    _clients_follow(fleet)
    for node in cluster.nodes:
        timeline.expect("lasting-alarm", node, READY_SECONDS, lambda: node.readiness().alarms)
    # A registration survives a crash of all nodes only once it is in a cache file, after a second.
    time.sleep(2)


def _repair_nodes(fleet: Fleet) -> None:
    cluster = fleet.cluster
    for wipes in (False, True):
        broken = [node for node in cluster.nodes if node.readiness().status != 200]
        if not broken or (wipes and len(broken) > 1):
            return
        # Let `NodeChecker` record an exit first.
        time.sleep(1)
        fleet.timeline.violation("needs-operator", broken, "starting empty" if wipes else "restarting")
        for node in broken:
            node.stop()
            if wipes:
                kept = node.log.with_name(f"{node}-data-{fleet.timeline.elapsed():.0f}")
                kept.mkdir()
                for path in node.data.iterdir():
                    shutil.move(path, kept)
            node.start()
        # A diverged node can be ready for a moment.
        time.sleep(10)
        cluster.wait_ready(*broken)


def _replicas_match(fleet: Fleet) -> bool:
    nodes, timeline = fleet.cluster.nodes, fleet.timeline

    def difference() -> object:
        with fleet.writer.lock:
            if unreadable := {node: keys for node in nodes if (keys := fleet.writer.verify(node))}:
                return f"linearizable reads fail: {unreadable}"
            states = [(state.get("revision"), state.get("stateHash")) for state in map(Node.raft_state, nodes)]
        return states if len(set(states)) > 1 or None in states[0] else None

    return timeline.expect("replicas-differ", "cluster", CONVERGENCE_SECONDS, difference)


def _clients_follow(fleet: Fleet) -> None:
    """Checks that a new instance reaches every subscriber, because a frozen view never loses one."""
    node, port = fleet.cluster.nodes[0], next(MARKER_PORTS)
    values = {key: fleet.writer.value(key) for key in INTERVALS}
    behind: dict[object, str] = {}

    def marker(method: str) -> None:
        node.call(method, "/nacos/v1/ns/instance", serviceName=SHARED_SERVICE, ip="127.0.0.1", port=port)

    def lagging() -> dict[object, str]:
        marker("POST")
        behind.clear()
        live = fleet.live(SHARED_SERVICE)
        for host, listed in fleet.lists(SHARED_SERVICE).items():
            behind.update({live[lost]: "is not listed" for lost in live.keys() - listed})
            if port not in listed or listed - live.keys() - {port}:
                behind[host] = f"lists {sorted(listed - live.keys())} instead of [{port}] besides the applications"
        for app in fleet.apps:
            if any(app.session.configs.get(key, 0) < value for key, value in values.items()):
                behind[app] = "has an old config"
        return behind

    # An instance of a restarted application can stay listed for the longer grace period.
    fleet.timeline.expect("not-recovered", "fleet", MOVE_GRACE_SECONDS + 15, lagging)
    marker("DELETE")
    fleet.restart([app for app in fleet.apps if app in behind])


def logs_are_clean(fleet: Fleet) -> None:
    for node in fleet.cluster.nodes:
        for line in node.log.read_text().splitlines():
            if "panicked" in line:
                fleet.timeline.violation("panic", node, line)
            elif "ERROR" in line and DIVERGENCE.search(line):
                fleet.timeline.violation("divergence-alarm", node, line)
