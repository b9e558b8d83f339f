"""A Quorate installation in its own Kubernetes namespace, and the operations that scenarios use."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import load
from commands import CommandError, get, run, wait_for

PASSWORD = "first-password-1"


class Release:
    """The StatefulSet `quorate` and its Secret."""

    def __init__(self, namespace: str) -> None:
        self.namespace = namespace
        self._service = ""
        run("kubectl", "create", "namespace", namespace)
        self.kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
        secrets = ("--from-literal=cluster-secret=0123456789abcdef", f"--from-literal=first-password={PASSWORD}")
        self.kubectl("create", "secret", "generic", "quorate-cluster", *secrets)

    def kubectl(self, *arguments: object, stdin: str = "") -> str:
        """Runs kubectl in this namespace."""
        return run("kubectl", f"--namespace={self.namespace}", *arguments, stdin=stdin)

    def helm(self, *arguments: object) -> str:
        """Runs Helm in this namespace."""
        return run("helm", f"--namespace={self.namespace}", *arguments)

    def quorate(self, *arguments: str) -> str:
        """Runs the CLI in the first pod."""
        return self.kubectl("exec", "quorate-0", "--", "/quorate", *arguments)

    def get(self, *arguments: str) -> Any:
        """Returns resources of this namespace."""
        return get(f"--namespace={self.namespace}", *arguments)

    def pods(self) -> list[Any]:
        """Returns the server pods, without those of hooks."""
        return self.get("pods", "--selector=app.kubernetes.io/component=server")["items"]

    def pod_ids(self) -> set[str]:
        """Returns the UIDs of the server pods, which change when a pod is replaced."""
        return {pod["metadata"]["uid"] for pod in self.pods()}

    def members(self) -> list[Any]:
        """Returns the Raft members."""
        return json.loads(self.quorate("cluster", "status", "--json"))["members"]

    def wait_until_healthy(self, size: int) -> None:
        """Waits until there are exactly `size` pods and members, all available voters."""

        def is_healthy() -> bool:
            is_available = self.get("statefulset", "quorate")["status"].get("availableReplicas") == size
            pods, members = self.pods(), self.members()
            is_stable = len(pods) == size and not any("deletionTimestamp" in it["metadata"] for it in pods)
            return is_available and is_stable and [it["isVoter"] and it["isReachable"] for it in members] == [True] * size

        wait_for(f"{size} healthy nodes", is_healthy)

    def evict(self, pod: str) -> bool:
        """Evicts a pod, as draining a node does. Returns False if the disruption budget forbids it."""
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        path = f"/api/v1/namespaces/{self.namespace}/pods/{pod}/eviction"
        try:
            self.kubectl("create", f"--raw={path}", "--filename=-", stdin=json.dumps(eviction))
        except CommandError as error:
            if "disruption budget" in str(error):
                return False
            raise
        return True

    def endpoints(self) -> list[str]:
        """Returns the address of the client Service, through which all load is sent."""
        return [self._service]

    def _log_in(self) -> bool:
        credentials = {"username": "nacos", "password": PASSWORD}
        load.IDENTITY.clear()
        status, body = load.request(self._service, "POST", "/nacos/v1/auth/login", credentials, 10)
        if status == 200:
            anonymous = load.request(self._service, "GET", load.CONFIGS, load.key("any"), 10)
            assert anonymous[0] == 403, f"an anonymous read returned {anonymous}"
            load.IDENTITY["accessToken"] = json.loads(body)["accessToken"]
        return status == 200

    @contextmanager
    def under_load(self) -> Iterator[None]:
        """Publishes and listens during the block. No write may fail or be lost."""
        self._service = self.get("service", "quorate")["spec"]["clusterIP"]
        wait_for("a login through the Service", self._log_in)
        clients = load.Load(self, writers=2, pause=0.1)
        clients.start()
        try:
            yield
        finally:
            clients.stop()
            print(f"     {clients.report()}")
        assert not clients.failures, clients.failures
        assert clients.acknowledged["slow"] in clients.received, "the listener missed the last change"
        for pod in self.pods():
            for data_id, content in clients.acknowledged.items():
                query = load.key(data_id) | {"consistency": "linearizable"}
                found = load.request(pod["status"]["podIP"], "GET", load.CONFIGS, query, 10)
                assert found == (200, content), (pod["metadata"]["name"], found, content)
