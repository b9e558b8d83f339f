"""An upgrade from the chart and the binary of release 0.8.0. The chart is from:

    git archive --format=tar.gz --prefix=quorate/ 117ca3a3:deploy/kubernetes/chart
"""

import hashlib
from pathlib import Path

from cluster import Cluster
from commands import run
from images import import_image
from recovery import UPGRADE, assert_serves, publish
from release import Release
from scenarios import CHART, VALUES, assert_replaced, failed_upgrade, step

RELEASED_CHART = "tests/kubernetes/chart-0.8.0.tgz"
NEW_VALUES = {
    "service": {"type": "NodePort", "nodePort": 30848},
    "podLabels": {"team": "platform"},
    "extraEnv": [{"name": "NO_PROXY", "value": ".svc"}],
}


def digest(binary: Path) -> str:
    """Returns the SHA-256 of a file."""
    return hashlib.sha256(binary.read_bytes()).hexdigest()


def running_binaries(release: Release) -> set[str]:
    """Returns the digests of the programs that the pods run. Two builds can report the same version."""
    tasks = run("ctr", "--namespace=k8s.io", "tasks", "list").splitlines()[1:]
    processes = {task: pid for task, pid, _ in map(str.split, tasks)}
    containers = [pod["status"]["containerStatuses"][0]["containerID"] for pod in release.pods()]
    return {digest(Path("/proc", processes[it.removeprefix("containerd://")], "exe")) for it in containers}


def return_scaling_to_helm(release: Release) -> None:
    """Follows the manual's advice for users of `kubectl scale`."""
    release.kubectl("scale", "statefulset", "quorate", "--replicas=5")
    release.wait_until_healthy(5)
    before = release.pod_ids()
    error = failed_upgrade(release)
    assert "--set replicas=5" in error, error
    release.helm(*UPGRADE, "--set=replicas=5")
    assert release.pod_ids() == before and len(release.members()) == 5
    force = [] if release.helm("version", "--short").startswith("v3.") else ["--force-conflicts"]
    release.helm(*UPGRADE, "--set=replicas=3", *force)


def upgrade(cluster: Cluster) -> None:
    """A release that is upgraded, rolled back and upgraded again under load, and keeps its members."""
    released = digest(cluster.scratch / "released" / "image" / "quorate")
    current = digest(cluster.scratch / "stage" / "image" / "quorate")
    assert released != current, "QUORATE_OLD_BIN is the binary under test"
    import_image(cluster.scratch / "released" / "image", ["docker.io/library/quorate:released"], "/quorate")
    release = Release("upgrade")
    with step("upgrade: install chart 0.8.0"):
        release.helm("install", "quorate", RELEASED_CHART, *VALUES, "--set=image.tag=released")
        release.wait_until_healthy(3)
        assert running_binaries(release) == {released}
        publish(release, "before the upgrade")
        members = {it["id"] for it in release.members()}
    with step("upgrade: the new chart with the old values replaces no pod"):
        before = release.pod_ids()
        release.helm("upgrade", "quorate", CHART, "--reuse-values")
        assert release.pod_ids() == before
    with release.under_load():
        with step("upgrade: the new image, with the feature level held"):
            release.helm(*UPGRADE, "--set=image.tag=local,upgrade.holdFeatureLevel=true")
            assert_replaced(release, before, "local")
            assert running_binaries(release) == {current}
        with step("upgrade: helm rollback returns to the old chart and image"):
            before = release.pod_ids()
            release.helm("rollback", "quorate", "1")
            assert_replaced(release, before, "released")
            assert running_binaries(release) == {released}
        with step("upgrade: the new chart, image and values at once"):
            before = release.pod_ids()
            release.helm(*UPGRADE, "--set=image.tag=local", f"--values={cluster.write('upgrade.json', NEW_VALUES)}")
            assert_replaced(release, before, "local")
            assert running_binaries(release) == {current}
            assert [it["nodePort"] for it in release.get("service", "quorate")["spec"]["ports"]] == [30848, 31848]
    with step("upgrade: Helm takes the replica count back after kubectl scale"):
        return_scaling_to_helm(release)
    assert_serves(release, "before the upgrade")
    assert {it["id"] for it in release.members()} == members
    release.helm("uninstall", "quorate")
