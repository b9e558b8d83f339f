"""The procedures of docs/deployment/kubernetes.md, run on a real cluster."""

import http.client
import ssl
import time
from collections.abc import Iterator
from contextlib import contextmanager

from cluster import DNS_TTL_SECONDS, Cluster, issue_certificate
from commands import CommandError, run, wait_for
from dashboard import check_dashboard
from release import Release

CHART = "deploy/kubernetes/chart"
MANIFESTS = "deploy/kubernetes/quorate.yaml"
VALUES = ("--set=clusterSecret.existingSecret=quorate-cluster", f"--set=upgrade.minReadySeconds={DNS_TTL_SECONDS}")
UPGRADE = ("upgrade", "quorate", CHART, "--reuse-values")
# The default of `auto_replace_after`.
REPLACE_SECONDS = 30


@contextmanager
def step(name: str) -> Iterator[None]:
    """Reports a part of a scenario once it has passed."""
    started = time.monotonic()
    yield
    print(f"ok   {name} ({time.monotonic() - started:.0f} s)")


def failed_upgrade(release: Release, *flags: str) -> str:
    """Runs an upgrade that must fail, and returns Helm's error."""
    try:
        release.helm(*UPGRADE, *flags)
    except CommandError as error:
        return str(error)
    raise AssertionError(f"the upgrade with {flags} succeeded")


def assert_replaced(release: Release, before: set[str], tag: str) -> None:
    """Checks that every pod is new and runs the image tag."""
    assert not before & release.pod_ids(), "an old pod is still running"
    assert {pod["spec"]["containers"][0]["image"] for pod in release.pods()} == {f"quorate:{tag}"}


def evict_one_pod(release: Release) -> None:
    """Evicts a pod, and checks that it stops cleanly and that a second eviction has to wait."""
    # The finalizer keeps the pod's status after its container has exited.
    release.kubectl("patch", "pod", "quorate-1", '--patch={"metadata":{"finalizers":["example.com/test"]}}')
    try:
        wait_for("permission to evict", lambda: release.evict("quorate-1"))
        assert not release.evict("quorate-2"), "two pods were evicted at once"
        stopped = wait_for(
            "the container to exit",
            lambda: release.get("pod", "quorate-1")["status"]["containerStatuses"][0]["state"].get("terminated"),
        )
    finally:
        release.kubectl("patch", "pod", "quorate-1", '--patch={"metadata":{"finalizers":null}}')
    assert stopped["exitCode"] == 0, stopped
    failures = release.get("events", "--field-selector=reason=FailedPreStopHook,involvedObject.name=quorate-1")
    assert not failures["items"], failures
    release.wait_until_healthy(3)


def lose_volume(release: Release) -> None:
    """Deletes a volume. No other pod may be evicted before the new node has replaced the old voter."""
    lost = next(it["id"] for it in release.members() if it["peer"].startswith("quorate-1."))
    started = time.monotonic()
    release.kubectl("delete", "pvc", "--wait=false", "data-quorate-1")
    release.kubectl("delete", "pod", "quorate-1")

    def is_replaced() -> bool:
        allowed = release.get("poddisruptionbudget", "quorate")["status"]["disruptionsAllowed"]
        is_voter = any(it["id"] == lost and it["isVoter"] for it in release.members())
        assert not (allowed and is_voter), "an eviction is allowed that would lose the quorum"
        return not is_voter

    wait_for("the replacement of the member", is_replaced)
    assert time.monotonic() - started >= REPLACE_SECONDS, "the member was replaced before the delay had passed"
    release.wait_until_healthy(3)


def assert_only_volumes_remain(release: Release) -> None:
    """Checks that uninstalling removed everything but the three volume claims."""
    kinds = "statefulsets,pods,jobs,services,poddisruptionbudgets,roles,rolebindings"
    wait_for("the removal of all resources", lambda: not release.get(kinds)["items"])
    claims = [claim["metadata"]["name"] for claim in release.get("pvc")["items"]]
    assert claims == [f"data-quorate-{ordinal}" for ordinal in range(3)], claims


def chart(cluster: Cluster) -> None:
    """The life of a Helm release."""
    release = Release("chart")
    with step("chart: the pre-upgrade hook succeeds before the first install, as Argo CD runs it"):
        hooks = release.helm("template", "quorate", CHART, "--show-only=templates/upgrade-hooks.yaml", *VALUES)
        selector = "--selector=app.kubernetes.io/component in (upgrade, scale-down)"
        release.kubectl("apply", "--filename=-", selector, stdin=hooks)
        release.kubectl("wait", "--for=condition=Complete", "job/quorate-scale-down", "--timeout=90s")
        release.kubectl("delete", "job,role,rolebinding,serviceaccount", selector)
    with step("chart: install"):
        release.helm("install", "quorate", CHART, *VALUES)
        release.wait_until_healthy(3)
    with release.under_load():
        with step("chart: every dashboard query returns data"):
            check_dashboard(cluster, [pod["status"]["podIP"] for pod in release.pods()])
        with step("chart: helm upgrade replaces all pods before it returns"):
            before = release.pod_ids()
            release.helm(*UPGRADE, "--set=image.tag=next")
            assert_replaced(release, before, "next")
        with step("chart: a missing image fails the upgrade and changes nothing"):
            before = release.pod_ids()
            error = failed_upgrade(release, "--set=image.tag=missing,image.pullPolicy=Never", "--timeout=15s")
            assert "pre-upgrade hooks failed" in error, error
            assert release.pod_ids() == before
            assert "missing" not in release.kubectl("get", "statefulset", "quorate", "--output=json")
        with step("chart: an invalid setting stops the upgrade after one pod, and helm rollback repairs it"):
            error = failed_upgrade(release, "--set=settings.token_ttl=soon")
            assert "post-upgrade hooks failed" in error, error
            log = release.kubectl("logs", "job/quorate-restart")
            assert "quorate-2" in log and "token_ttl" in log, log
            assert len(before & release.pod_ids()) == 2
            release.helm("rollback", "quorate", "2")
            release.wait_until_healthy(3)
            assert len(before & release.pod_ids()) == 2
        with step("chart: eviction"):
            evict_one_pod(release)
        with step("chart: lost volume"):
            lose_volume(release)
        for size in (5, 3, 5, 3):
            with step(f"chart: scale to {size}"):
                release.helm(*UPGRADE, f"--set=replicas={size}")
                release.wait_until_healthy(size)
    with step("chart: uninstall"):
        release.helm("uninstall", "quorate")
        assert_only_volumes_remain(release)


def tls(cluster: Cluster) -> None:
    """A release that requires TLS and uses files from the user's own Secret."""
    release = Release("tls")
    host, files = "quorate.tls.svc", cluster.scratch / "certificate"
    issue_certificate(files, f"DNS:{host}")
    keys = [f"--from-file={files / name}" for name in ("ca.crt", "tls.crt", "tls.key")]
    release.kubectl("create", "secret", "generic", "certificate", *keys)
    release.kubectl("create", "secret", "generic", "private-ca", keys[0])
    values = {
        "replicas": 5,
        "tls": {"existingSecret": "certificate"},
        "settings": {"issuer_ca_file": "/etc/private-ca/ca.crt"},
        "extraVolumes": [{"name": "private-ca", "secret": {"secretName": "private-ca"}}],
        "extraVolumeMounts": [{"name": "private-ca", "mountPath": "/etc/private-ca"}],
        "ingress": {"enabled": True, "host": "console.example.invalid"},
    }

    def readiness(context: ssl.SSLContext | None) -> int | None:
        connection = http.client.HTTPConnection(release.get("service", "quorate")["spec"]["clusterIP"], 8848, timeout=5)
        connection.connect()
        try:
            if context:
                connection.sock = context.wrap_socket(connection.sock, server_hostname=host)
            connection.request("GET", "/v1/console/health/readiness")
            return connection.getresponse().status
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    client = ssl.create_default_context(cafile=files / "ca.crt")
    with step("tls: the probes pass, and only HTTPS is served"):
        release.helm("install", "quorate", CHART, *VALUES, f"--values={cluster.write('tls.json', values)}")
        release.wait_until_healthy(5)
        assert readiness(client) == 200 and readiness(None) != 200
    with step("tls: one upgrade scales down over HTTPS and requires client certificates"):
        release.helm(*UPGRADE, "--set=replicas=3,settings.tls_client_ca_file=/etc/private-ca/ca.crt")
        release.wait_until_healthy(3)
        assert readiness(client) != 200
        client.load_cert_chain(files / "tls.crt", files / "tls.key")
        assert readiness(client) == 200
    release.helm("uninstall", "quorate")


def manifests(_cluster: Cluster) -> None:
    """The life of an installation from the plain manifests."""
    release = Release("manifests")
    with step("manifests: install"):
        release.kubectl("apply", f"--filename={MANIFESTS}")
        release.kubectl("patch", "statefulset", "quorate", f'--patch={{"spec":{{"minReadySeconds":{DNS_TTL_SECONDS}}}}}')
        release.wait_until_healthy(3)
    with release.under_load():
        with step("manifests: upgrade with restart.sh"):
            before = release.pod_ids()
            release.kubectl("set", "image", "statefulset/quorate", "quorate=quorate:next")
            run("deploy/kubernetes/restart.sh", "--namespace", release.namespace)
            assert_replaced(release, before, "next")
        with step("manifests: eviction"):
            evict_one_pod(release)
        with step("manifests: lost volume"):
            lose_volume(release)
        with step("manifests: scale to 5 and back to 3"):
            release.kubectl("scale", "statefulset", "quorate", "--replicas=5")
            release.wait_until_healthy(5)
            leaving = ("quorate-4.quorate-peers:7848", "quorate-3.quorate-peers:7848")
            for _ in range(2):  # The removal can be repeated.
                release.quorate("cluster", "remove", "--if-present", *leaving)
            release.kubectl("scale", "statefulset", "quorate", "--replicas=3")
            release.kubectl("delete", "pvc", "data-quorate-4", "data-quorate-3")
            release.wait_until_healthy(3)
    with step("manifests: uninstall"):
        release.kubectl("delete", f"--filename={MANIFESTS}")
        assert_only_volumes_remain(release)
