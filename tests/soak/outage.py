"""Checks and measures the return of live providers after an outage, and the removal of dead ones.

`Fleet` checks every list that a subscriber receives. This module tells it until when a provider that
has not registered again must be in those lists.
"""

import math
import time
from collections import Counter
from contextlib import ExitStack

from cluster import READY_SECONDS, Node
from fleet import CONVERGENCE_SECONDS, MAX_POLL_SECONDS, SHARED_SERVICE, App, Fleet
from network import GRPC_PORT, HTTP_PORT

# The instances of a client that an outage separated from the cluster stay at least this long after it,
GRACE_SECONDS = 45
# this long if a node sent the client away,
MOVE_GRACE_SECONDS = 65
# and at most this long.
MAX_GRACE_SECONDS = 180
HEARTBEAT_EXPIRY_SECONDS = 30
# Time for a removal to reach all nodes and subscribers, and for the test to see it.
REMOVAL_SECONDS = 5


def counting_registrations(fleet: Fleet) -> ExitStack:
    """Counts the registrations and heartbeats that reach each node, whatever the node does with them."""
    stack = ExitStack()
    for node in fleet.cluster.nodes:
        for port, text in ((GRPC_PORT, "InstanceRequest"), (HTTP_PORT, "/ns/instance/beat")):
            # The state excludes retransmissions on the connections to a node's previous process.
            rule = f"--dport {port} -m conntrack --ctstate ESTABLISHED -m string --algo bm --string {text}"
            stack.enter_context(node.filtering([*fleet.apps], rule))
    return stack


def wait_for_end(fleet: Fleet) -> float:
    """Waits until a node is ready, and returns the last time at which none was known to be."""
    timeline = fleet.timeline
    unready_at = timeline.elapsed()
    deadline = timeline.now() + READY_SECONDS
    while True:
        probed_at = timeline.elapsed()
        if any(node.readiness().status == 200 for node in fleet.cluster.nodes):
            return unready_at
        assert timeline.now() < deadline, "no node is ready after the outage"
        unready_at = probed_at
        time.sleep(0.1)


class DeadProviders:
    """Measures for how long after `since` the nodes and the gRPC subscribers list killed applications."""

    def __init__(self, fleet: Fleet, apps: list[App], since: float) -> None:
        self.fleet, self.apps, self.since = fleet, apps, since
        # For each application and service, the seconds until the first poll that no longer found it.
        self.on_nodes: dict[tuple[App, str], float] = {}
        self.in_views: dict[tuple[App, str], float] = {}

    def poll(self) -> bool:
        """Returns whether any of the applications is still listed."""
        for service in (SHARED_SERVICE, *(app.name for app in self.apps)):
            lists = self.fleet.lists(service)
            on_nodes = {port for host, ports in lists.items() if isinstance(host, Node) for port in ports}
            views = (ports for host, ports in lists.items() if isinstance(host, App) and host.uses_grpc)
            in_views = {port for ports in views for port in ports}
            seconds = self.fleet.timeline.elapsed() - self.since
            for app in (app for app in self.apps if service in app.services):
                for listed, times in ((on_nodes, self.on_nodes), (in_views, self.in_views)):
                    if app.session.port in listed:
                        times[app, service] = math.inf
                    else:
                        times[app, service] = min(seconds, times.get((app, service), math.inf))
        return math.inf in (*self.on_nodes.values(), *self.in_views.values())

    def check(self, app: App, limit: float) -> None:
        """Logs an application's times, and checks them against a limit."""
        for service in (SHARED_SERVICE, app.name):
            on_nodes = self.on_nodes[app, service]
            in_views = self.in_views[app, service]
            detail = f"in service {service} for {on_nodes:.0f} s on nodes and {in_views:.0f} s in subscribers"
            self.fleet.timeline.log(f"dead provider {app} was listed {detail}")
            if max(on_nodes, in_views) > limit + REMOVAL_SECONDS:
                self.fleet.timeline.violation("dead-listed", f"{app} {service}", f"listed {detail}")


def follow_recovery(fleet: Fleet, dead: list[App], ended: float) -> None:
    """Follows all providers from the end of an outage. Needs `counting_registrations`."""
    timeline = fleet.timeline
    live = [app for app in fleet.apps if app not in dead]
    dead_providers = DeadProviders(fleet, dead, ended)
    returned: dict[App, float] = {}
    for app in live:
        app.session.grace_ends = ended + GRACE_SECONDS
        app.session.lost_at = None

    def is_listed(app: App) -> bool:
        return all(app.session.port in ports for service in app.services for ports in fleet.lists(service).values())

    while (seconds := timeline.elapsed() - ended) < MAX_GRACE_SECONDS + CONVERGENCE_SECONDS:
        requests = sum((node.matched_packets() for node in fleet.cluster.nodes), Counter[str]())
        for app in live:
            if not requests[app.ip] or app.session.grace_ends == math.inf:
                continue
            returned_after = returned.setdefault(app, timeline.elapsed() - ended)
            # A late provider may have been removed, and its new registration must first reach everyone.
            is_due = seconds > returned_after + MAX_POLL_SECONDS + REMOVAL_SECONDS
            if returned_after < GRACE_SECONDS or is_due or is_listed(app):
                app.session.grace_ends = math.inf
        is_dead_listed = dead_providers.poll()
        are_back = all(app.session.grace_ends == math.inf for app in live)
        # The end of a grace period must not remove an instance that was registered again.
        if are_back and not is_dead_listed and seconds > MOVE_GRACE_SECONDS + REMOVAL_SECONDS:
            break
        time.sleep(0.5)

    for app in live:
        app.session.grace_ends = math.inf
        lost_at = app.session.lost_at
        loss = "no subscriber lost it" if lost_at is None else f"a subscriber lost it after {lost_at - ended:.0f} s"
        if app in returned:
            prefix = "SDK limit: " if returned[app] >= GRACE_SECONDS else ""
            suffix = f"; {loss}" if prefix else ""
            timeline.log(f"{prefix}live provider {app} registered again after {returned[app]:.0f} s{suffix}")
        elif lost_at is None:
            timeline.log(f"live provider {app} stayed listed without a new registration")
        else:
            timeline.violation("not-registered", app, f"no registration in {seconds:.0f} s; {loss}")
    for app in dead:
        dead_providers.check(app, MAX_GRACE_SECONDS)


def killed_providers_disappear(fleet: Fleet, apps: list[App]) -> None:
    """Kills applications on a healthy cluster, which must not give them a grace period."""
    timeline = fleet.timeline
    dead_providers = DeadProviders(fleet, apps, timeline.elapsed())
    fleet.kill(apps)
    while dead_providers.poll() and timeline.elapsed() < dead_providers.since + MOVE_GRACE_SECONDS:
        time.sleep(0.2)
    for app in apps:
        dead_providers.check(app, 0 if app.uses_grpc else HEARTBEAT_EXPIRY_SECONDS)
