"""The procedures of docs/deployment/kubernetes-recovery.md, with encrypted backups in SeaweedFS."""

import base64
import json
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from cluster import NODE_ADDRESS, Cluster
from commands import run, wait_for
from release import Release
from scenarios import CHART, VALUES, failed_upgrade, step

DESTINATION = "s3://backups/quorate"
S3_PORT = 8333
UPGRADE = ("upgrade", "quorate", CHART, "--reset-then-reuse-values")
START = (*UPGRADE, "--set=replicas=3")


@contextmanager
def s3_server(cluster: Cluster) -> Iterator[str]:
    """Runs SeaweedFS with an empty bucket, and yields the content of a credentials file."""
    secret = secrets.token_hex(16)
    identity = {"name": "test", "credentials": [{"accessKey": "test", "secretKey": secret}], "actions": ["Admin"]}
    config = cluster.write("s3/identities.json", {"identities": [identity]})
    server = cluster.spawn(
        *("weed", "server", f"-dir={config.parent}", f"-ip={NODE_ADDRESS}", "-master.peers=none"),
        *("-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=32", "-volume.minFreeSpace=0"),
        *("-s3", f"-s3.port={S3_PORT}", f"-s3.config={config}", "-s3.iam=false", "-s3.port.iceberg=0"),
        *("-filer.localSocket=/run/filer.sock", "-s3.localSocket=/run/s3.sock"),
    )
    shell = ("timeout", "20", "weed", "shell", f"-master={NODE_ADDRESS}:9333", f"-filer={NODE_ADDRESS}:8888")
    try:
        wait_for("the bucket", lambda: "created bucket" in run(*shell, stdin="s3.bucket.create -name backups\n"))
        yield f"AWS_ACCESS_KEY_ID=test\nAWS_SECRET_ACCESS_KEY={secret}\n"
    finally:
        server.kill()


def cluster_id(release: Release) -> str:
    """Returns the ID of the first pod's cluster."""
    return json.loads(release.quorate("cluster", "status", "--json"))["clusterId"]


def publish(release: Release, content: str) -> None:
    """Publishes the configuration that `assert_serves` reads."""
    release.kubectl("exec", "--stdin", "quorate-0", "--", "/quorate", "config", "publish", "drill", stdin=content)


def assert_serves(release: Release, content: str) -> None:
    """Checks that three voters have the same state, with this content."""
    release.wait_until_healthy(3)
    release.quorate("cluster", "check")
    found = release.quorate("config", "get", "drill").strip()
    assert found == content, found


def stop_and_lose(release: Release, *ordinals: int) -> None:
    """Scales to zero, and deletes the volumes of some pods."""
    release.helm(*UPGRADE, "--set=replicas=0")
    wait_for("all pods to stop", lambda: not release.pods())
    for ordinal in ordinals:
        release.kubectl("delete", "pvc", f"data-quorate-{ordinal}")


def restore_log(release: Release, pod: str) -> str:
    """Returns the output of a pod's init container."""
    return release.kubectl("logs", pod, "--container=restore")


def install(cluster: Cluster, release: Release, credentials: str) -> Any:
    """Installs an encrypted cluster, and returns the description of a backup with one configuration."""
    release.kubectl("create", "secret", "generic", "quorate-s3", f"--from-literal=credentials={credentials}")
    for name in ("quorate-keys", "wrong-keys"):
        key = base64.b64encode(secrets.token_bytes(32)).decode()
        release.kubectl("create", "secret", "generic", name, f"--from-literal=encryption-keys=k1 {key}")
    values = {
        "backup": {"url": DESTINATION, "s3Endpoint": f"http://{NODE_ADDRESS}:{S3_PORT}", "existingSecret": "quorate-s3"},
        "encryption": {"existingSecret": "quorate-keys"},
    }
    release.helm("install", "quorate", CHART, *VALUES, f"--values={cluster.write('recovery.json', values)}")
    release.wait_until_healthy(3)
    publish(release, "in the backup")
    return json.loads(wait_for("a backup", lambda: release.quorate("backup", "now", "--json")))


def recovery(cluster: Cluster) -> None:
    """A release that is stopped, loses all of its volumes, and then loses two."""
    release = Release("recovery")
    with s3_server(cluster) as credentials:
        with step("recovery: encrypted backups reach S3, and can be verified in a pod"):
            backup = install(cluster, release, credentials)
            assert backup["keyId"] == "k1", backup
            assert backup["stateHash"] in release.quorate("backup", "verify", DESTINATION, "--latest")
        with step("recovery: Helm rejects a restore into a running cluster"):
            error = failed_upgrade(release, f"--set=restore.from={DESTINATION}")
            assert "delete pvc data-quorate-0 data-quorate-1 data-quorate-2" in error, error
            assert "initContainers" not in release.get("statefulset", "quorate")["spec"]["template"]["spec"]
        with step("recovery: scaling to zero keeps the data"):
            original = cluster_id(release)
            publish(release, "after the backup")
            stop_and_lose(release)
            release.helm(*START)
            assert_serves(release, "after the backup")
            assert cluster_id(release) == original
        with step("recovery: all volumes are lost, and the wrong key fails the restore"):
            stop_and_lose(release, 0, 1, 2)
            failed_upgrade(release, f"--set=replicas=3,restore.from={DESTINATION},encryption.existingSecret=wrong-keys")
            log = release.kubectl("logs", "job/quorate-restart")
            assert '"k1" in the key file is wrong' in log, log
        with step("recovery: the restore has the state hash of the backup"):
            stop_and_lose(release, 0, 1, 2)
            release.helm(*START, f"--set=restore.from={DESTINATION},encryption.existingSecret=quorate-keys")
            log = restore_log(release, "quorate-0")
            assert f"state hash {backup['stateHash']}" in log and "Still needs attention" in log, log
            assert_serves(release, "in the backup")
            restored = cluster_id(release)
            assert restored != original
        with step("recovery: a backup is not restored while a pod has data"):
            publish(release, "after the restore")
            assert_serves(release, "after the restore")
            release.helm(*UPGRADE)  # The values of a completed restore do not block an upgrade.
            release.kubectl("delete", "pvc", "--wait=false", "data-quorate-0", "data-quorate-2")
            release.kubectl("delete", "pod", "quorate-0", "quorate-2")
            wait_for("the decision", lambda: "not restored: quorate-1." in restore_log(release, "quorate-0"))
            wait_for("the other new volume", lambda: "nothing to do" in restore_log(release, "quorate-2"))
        with step("recovery: the survivor of two lost volumes becomes the new cluster"):
            stop_and_lose(release, 0, 2)
            error = failed_upgrade(release, "--set=replicas=3")
            assert "delete pvc data-quorate-1`" in error, error
            release.helm(*START, f"--set-string=restore.from=,restore.survivor=quorate-1,restore.clusterId={restored}")
            assert "recovered revision" in restore_log(release, "quorate-1")
            assert_serves(release, "after the restore")
        with step("recovery: restarting the survivor and removing the values keep the cluster"):
            recovered = cluster_id(release)
            release.kubectl("delete", "pod", "quorate-1")
            wait_for("the decision", lambda: "not recovered" in restore_log(release, "quorate-1"))
            release.helm(*UPGRADE, "--set=restore=null")
            assert not any("initContainers" in pod["spec"] for pod in release.pods())
            assert_serves(release, "after the restore")
            assert cluster_id(release) == recovered != restored
        release.helm("uninstall", "quorate")
