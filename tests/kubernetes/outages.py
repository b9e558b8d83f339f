"""Faults that no disruption budget prevents: the loss of the quorum, and of a machine with its volume."""

import load
from cluster import NODE, Cluster
from commands import run, wait_for
from recovery import assert_serves, publish
from release import Release
from scenarios import CHART, VALUES, step


def lose_quorum(release: Release) -> None:
    """Keeps two pods pending. The third must leave the Service, but stay alive and serve reads."""
    publish(release, "before the outage")
    members = {it["id"] for it in release.members()}
    address = release.get("pod", "quorate-0")["status"]["podIP"]
    run("kubectl", "cordon", NODE)
    try:
        release.kubectl("delete", "pod", "quorate-1", "quorate-2")
        release.kubectl("wait", "--for=condition=Ready=false", "pod/quorate-0", "--timeout=120s")
        assert load.request(address, "GET", "/v1/console/health/liveness", {}, 10)[0] == 200
        assert load.request(address, "GET", load.CONFIGS, load.key("drill"), 10) == (200, "before the outage")
    finally:
        run("kubectl", "uncordon", NODE)
    assert_serves(release, "before the outage")
    assert {it["id"] for it in release.members()} == members


def lose_machine(release: Release) -> None:
    """Disconnects a pod, so that its peers see no connection close, and deletes it with its volume."""
    lost = next(it["id"] for it in release.members() if it["peer"].startswith("quorate-1."))
    address = release.get("pod", "quorate-1")["status"]["podIP"]
    networks = [line.split()[0] for line in run("ip", "netns", "list").splitlines()]
    [network] = [it for it in networks if f" {address}/" in run("ip", "-netns", it, "address")]
    release.kubectl("delete", "pvc", "--wait=false", "data-quorate-1")
    run("ip", "-netns", network, "link", "set", "eth0", "down")
    release.kubectl("delete", "pod", "quorate-1", "--now")
    wait_for("the replacement of the member", lambda: all(it["id"] != lost for it in release.members()))
    release.wait_until_healthy(3)


def outages(_cluster: Cluster) -> None:
    """A release that recovers from both faults without an operator."""
    release = Release("outages")
    with step("outages: install, and reach a pod by its name for other namespaces"):
        release.helm("install", "quorate", CHART, *VALUES)
        release.wait_until_healthy(3)
        release.quorate("health", "--http", "quorate-1.quorate-peers.outages.svc:8848")
    with step("outages: no write fails when a machine is lost"), release.under_load():
        lose_machine(release)
    # The reads use the login of the load.
    with step("outages: without a quorum, a pod is alive and serves reads, but is not ready"):
        lose_quorum(release)
        assert [pod["status"]["containerStatuses"][0]["restartCount"] for pod in release.pods()] == [0] * 3
    release.helm("uninstall", "quorate")
