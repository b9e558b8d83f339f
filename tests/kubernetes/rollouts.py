"""Staged rollouts, with the default timing, to a Deployment that uses the Go SDK.

The pods run tests/interop/go/rollout_app.go, which registers an instance and exits on the content `exit`.
"""

import http.client
import json
import time
from collections.abc import Callable
from typing import Any

from cluster import Cluster
from commands import apply, wait_for
from images import import_image
from release import Release
from scenarios import CHART, VALUES, step

IMAGE = "localhost/app:local"
REPLICAS = 4
KEY = {"group": "G", "dataId": "app"}
FIRST_BAKE_SECONDS = 60
STEPS = [{"count": 1, "bake": f"{FIRST_BAKE_SECONDS}s"}, {"percent": 100, "bake": "30s"}]
# The `clients` gate blames the change for a client that stops within 4 samples of receiving it.
EARLY_LOSS_SECONDS = 25
# The promised time from the start of a rollout to its rollback.
ROLLBACK_SECONDS = 45


def deployment(namespace: str, server: str) -> dict[str, Any]:
    """Returns a Deployment that replaces one pod at a time."""
    pod_ip = {"fieldRef": {"fieldPath": "status.podIP"}}
    addresses = [{"name": name, "valueFrom": pod_ip} for name in ("CLIENT_IP", "INSTANCE_IP")]
    container = {
        "name": "app",
        "image": IMAGE,
        "imagePullPolicy": "Never",
        "args": ["rollout", f"{server}:8848"],
        # The application shuts down when its standard input ends.
        "stdin": True,
        # Not a volume: with a cache from before a restart, the SDK would not call the listener at startup.
        "workingDir": "/tmp",
        "env": [{"name": "DATA_IDS", "value": KEY["dataId"]}, *addresses],
        "securityContext": {
            "runAsNonRoot": True,
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]},
            "seccompProfile": {"type": "RuntimeDefault"},
        },
    }
    spec = {
        "replicas": REPLICAS,
        "minReadySeconds": 3,
        "strategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}},
        "selector": {"matchLabels": {"app": "app"}},
        "template": {"metadata": {"labels": {"app": "app"}}, "spec": {"containers": [container]}},
    }
    metadata = {"name": "app", "namespace": namespace}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}


class Application:
    """The Deployment `app`, its config and its service."""

    def __init__(self, release: Release) -> None:
        self.release = release
        self.server: str = release.get("service", "quorate")["spec"]["clusterIP"]

    def request(self, path: str, body: object = None) -> Any:
        """Sends a GET request, or a POST request with a JSON body, through the Service."""
        connection = http.client.HTTPConnection(self.server, 8848, timeout=10)
        try:
            if body is None:
                connection.request("GET", path)
            else:
                connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
            response = connection.getresponse()
            text = response.read().decode()
        finally:
            connection.close()
        if response.status >= 300:
            raise OSError(f"{path} returned {response.status}: {text}")
        return json.loads(text)

    def pods(self) -> dict[str, Any]:
        """Returns the status of each pod by name."""
        pods = self.release.get("pods", "--selector=app=app")["items"]
        return {pod["metadata"]["name"]: pod["status"] for pod in pods}

    def restarted_addresses(self) -> list[str]:
        """Returns the addresses of the pods whose process has been restarted."""
        return [it["podIP"] for it in self.pods().values() if it["containerStatuses"][0]["restartCount"] > 0]

    def wait_until_healthy(self, content: str) -> None:
        """Waits until every pod listens, has the content and has registered its instance."""

        def is_healthy() -> bool:
            listeners = self.request("/quorate/v1/configs/clients?group=G&dataId=app")
            if not listeners["total"] == listeners["current"] == REPLICAS:
                return False
            pods, hosts = self.pods(), self.request("/nacos/v1/ns/instance/list?serviceName=app")["hosts"]
            if {it["ip"] for it in hosts} != {it.get("podIP") for it in pods.values()}:
                return False
            return all(self.release.kubectl("logs", pod).endswith(f"GOT app {content}\n") for pod in pods)

        wait_for(f"{REPLICAS} pods with the content {content}", is_healthy, 120)

    def roll_out(self, content: str) -> str:
        """Creates a rollout and returns its path."""
        changes = [{"publish": KEY | {"content": content}}]
        body = {"changes": changes, "strategy": {"steps": STEPS}, "requestId": content}
        # A new cluster rejects rollouts until it has raised its feature level.
        created = wait_for("the creation of the rollout", lambda: self.request("/quorate/v1/rollouts", body), 30)
        return f"/quorate/v1/rollouts/{created['id']}"

    def wait_for_rollout(self, path: str, description: str, condition: Callable[[Any], bool]) -> Any:
        """Returns the rollout once it satisfies the condition. Fails if it pauses or ends first."""
        rollout: Any = None

        def is_satisfied() -> bool:
            nonlocal rollout
            rollout = self.request(path)
            if condition(rollout):
                return True
            assert rollout["state"] in ("pending", "running"), (rollout["cause"], rollout["timeline"])
            return False

        try:
            wait_for(description, is_satisfied, 240)
        except TimeoutError as error:
            raise TimeoutError(f"{error}; last state: {rollout}") from None
        return rollout


def complete_during_restart(app: Application) -> None:
    """Replaces every pod, including the canary, while a good change is being rolled out."""

    def is_canary_established(rollout: Any) -> bool:
        ends = rollout["bakeEnds"]
        return ends is not None and time.time() >= ends / 1000 - FIRST_BAKE_SECONDS + EARLY_LOSS_SECONDS

    before = set(app.pods())
    path = app.roll_out("v2")
    rollout = app.wait_for_rollout(path, "an established canary", is_canary_established)
    assert rollout["step"] == 1 and rollout["clients"]["updated"] == 1, rollout
    app.release.kubectl("rollout", "restart", "deployment/app")
    rollout = app.wait_for_rollout(path, "the replacement of all pods", lambda _: before.isdisjoint(app.pods()))
    assert rollout["state"] == "running", rollout
    rollout = app.wait_for_rollout(path, "the completion", lambda it: it["state"] == "completed")
    assert all(entry["event"] != "paused" for entry in rollout["timeline"]), rollout["timeline"]
    app.wait_until_healthy("v2")
    assert not app.restarted_addresses()


def roll_back_fatal_change(app: Application) -> None:
    """Rolls out content on which the process exits, also when the kubelet restarts it."""
    rollout = app.wait_for_rollout(app.roll_out("exit"), "the rollback", lambda it: it["state"] == "rolled_back")
    cause = rollout["cause"]
    assert cause["code"] == "gate_failed" and cause["gate"]["type"] == "clients", cause
    assert rollout["step"] == 1, rollout
    times = {entry["event"]: entry["time"] for entry in rollout["timeline"]}
    assert times["rolled_back"] - times["running"] <= ROLLBACK_SECONDS * 1000, rollout["timeline"]
    app.wait_until_healthy("v2")
    restarted = app.restarted_addresses()
    assert len(restarted) == 1 and restarted == cause["gate"]["lostAddresses"], (restarted, cause)


def rollouts(cluster: Cluster) -> None:
    """A good change during `kubectl rollout restart`, and a fatal change."""
    root = cluster.scratch / "app"
    (root / "tmp").mkdir()
    (root / "tmp").chmod(0o1777)
    import_image(root, [IMAGE], "/client")
    release = Release("rollouts")
    with step("rollouts: install"):
        release.helm("install", "quorate", CHART, *VALUES, "--set-string=settings.auth=off")
        release.wait_until_healthy(3)
        app = Application(release)
        first = {"changes": [{"publish": KEY | {"content": "v1"}}]}
        wait_for("the first publish", lambda: app.request("/quorate/v1/changes", first), 30)
        apply(deployment(release.namespace, app.server))
        app.wait_until_healthy("v1")
    with step("rollouts: a good change completes during kubectl rollout restart"):
        complete_during_restart(app)
    with step("rollouts: a fatal change reaches one pod and is rolled back, and the pod recovers"):
        roll_back_fatal_change(app)
    release.kubectl("delete", "deployment", "app")
    release.helm("uninstall", "quorate")
