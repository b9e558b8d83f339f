"""A model of the chart's Kubernetes Service: the kubelet's readiness probes and kube-proxy's rules."""

import http.client
import random
import re
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from cluster import Cluster, Node
from network import HTTP_PORT, RESET, Host

SERVICE_IP = "10.78.0.200"
# deploy/kubernetes/check.sh keeps this manifest equal to the chart's.
MANIFEST = Path(__file__).parent / "../../deploy/kubernetes/quorate.yaml"
# A probe's result passes through the pod's status and the EndpointSlice, and kube-proxy then writes
# its rules at most once per second.
PROPAGATION_SECONDS = 2


@dataclass(frozen=True)
class Probe:
    path: str
    period: int
    timeout: int
    failure_threshold: int

    @staticmethod
    def from_manifest() -> "Probe":
        fields = (
            r'readinessProbe:\s+httpGet: \{path: "(.+)", port: http\}\s+'
            r"periodSeconds: (\d+)\s+timeoutSeconds: (\d+)\s+failureThreshold: (\d+)\s+lifecycle:"
        )
        found = re.search(fields, MANIFEST.read_text())
        assert found, f"the readiness probe in {MANIFEST} has fields that the model does not know"
        return Probe(found[1], period=int(found[2]), timeout=int(found[3]), failure_threshold=int(found[4]))

    def passes(self, node: Node) -> bool:
        with closing(http.client.HTTPConnection(node.ip, HTTP_PORT, timeout=self.timeout)) as connection:
            try:
                connection.request("GET", self.path)
                return connection.getresponse().status == 200
            except (OSError, http.client.HTTPException):
                return False


class KubernetesService:
    """One virtual address that routes each new connection of a client to a random ready node."""

    def __init__(self, cluster: Cluster, clients: list[Host]) -> None:
        self.probe = Probe.from_manifest()
        self._timeline, self._clients = cluster.timeline, clients
        self._endpoints = set(cluster.nodes)
        self._failures = dict.fromkeys(cluster.nodes, 0)
        self._lock = threading.Lock()
        self._write_rules()
        for client in clients:
            client.run(f"iptables -t nat -A OUTPUT -d {SERVICE_IP} -j ENDPOINTS")
            # A packet still has this destination only if there was no endpoint. The match also keeps
            # connection tracking on, which preserves the established connections.
            client.run(f"iptables -A OUTPUT -d {SERVICE_IP} -p tcp -m conntrack --ctstate NEW -j {RESET}")
        for node in cluster.nodes:
            # The kubelets' timers are independent.
            phase = random.uniform(0, self.probe.period)
            self._timeline.repeat(0, partial(self._run_probe, node, phase))

    @contextmanager
    def pinned(self, client: Host, node: Node) -> Iterator[None]:
        """Routes all new connections of a client to one node."""
        rule = f"OUTPUT -d {SERVICE_IP} -j DNAT --to-destination {node.ip}"
        client.run(f"iptables -t nat -I {rule}")
        try:
            yield
        finally:
            client.run(f"iptables -t nat -D {rule}")

    def _run_probe(self, node: Node, phase: float) -> None:
        time.sleep((phase - time.monotonic()) % self.probe.period)
        self._failures[node] = 0 if self.probe.passes(node) else self._failures[node] + 1
        is_ready = self._failures[node] < self.probe.failure_threshold
        if is_ready == (node in self._endpoints):
            return
        time.sleep(PROPAGATION_SECONDS)
        with self._lock:
            self._endpoints ^= {node}
            self._write_rules()

    def _write_rules(self) -> None:
        endpoints = sorted(self._endpoints, key=str)
        # Declaring the chain empties it, in the same transaction.
        lines = ["*nat", ":ENDPOINTS - [0:0]"]
        for index, node in enumerate(endpoints):
            share = f"-m statistic --mode random --probability {1 / (len(endpoints) - index)}"
            lines.append(f"-A ENDPOINTS {share} -j DNAT --to-destination {node.ip}")
        rules = "\n".join([*lines, "COMMIT\n"])
        for client in self._clients:
            subprocess.run([*client.wrapper, "iptables-restore", "--noflush"], input=rules, text=True, check=True)
        self._timeline.log(f"endpoints of the Service: {endpoints}")
