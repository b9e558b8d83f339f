"""Tests the rendered chart without a cluster. deploy/kubernetes/check.sh sets HELM to each Helm binary.

chart-0.8.0.tgz is the released chart, so that these tests need no Git history:

    git archive --format=tar.gz --prefix=quorate/ 117ca3a3:deploy/kubernetes/chart
"""

import json
import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path
from typing import Any

import kubernetes_validate
import yaml

HERE = Path(__file__).resolve().parent
CHART = HERE.parents[1] / "deploy/kubernetes/chart"
RELEASED = HERE / "chart-0.8.0.tgz"
SECRET: dict[str, Any] = {"clusterSecret": {"existingSecret": "quorate-cluster"}}
RESTORE: dict[str, Any] = {"restore": {"survivor": "quorate-1", "clusterId": "00000000000000ab"}}
EXISTING_VALUES: list[dict[str, Any]] = [
    SECRET,
    yaml.safe_load((HERE / "values-0.8.0.yaml").read_text()),
    SECRET | RESTORE | {"service": {"type": "NodePort"}, "backup": {"existingClaim": "shared"}},
    SECRET | {"replicas": 0, "nameOverride": "config", "podDisruptionBudget": {"enabled": False}},
    SECRET
    | {
        "backup": {"url": "s3://a", "s3Endpoint": "http://b", "roleArn": "arn:c", "stsEndpoint": "http://d"},
        "serviceAccountName": "quorate",
        "tls": {"existingSecret": "certificate"},
        "settings": {"tls_client_ca_file": "/ca.crt"},
        "podMonitor": {"enabled": True},
        "prometheusRule": {"enabled": True},
    },
]


def helm(*arguments: object, stdin: str = "") -> str:
    """Runs Helm and returns its standard output."""
    return subprocess.check_output([os.environ["HELM"], *map(str, arguments)], input=stdin, text=True)


def render(values: dict[str, Any], chart: Path = CHART) -> dict[str, Any]:
    """Returns all resources, including hooks, by kind and name."""
    text = helm("template", "quorate", chart, "--kube-version=1.27", "--values=-", stdin=json.dumps(values))
    return {f"{it['kind']}/{it['metadata']['name']}": it for it in yaml.safe_load_all(text) if it}


def pods(resources: dict[str, Any]) -> list[Any]:
    """Returns the pod templates of the server and of both hooks."""
    names = ("StatefulSet/quorate", "Job/quorate-scale-down", "Job/quorate-restart")
    return [resources[name]["spec"]["template"] for name in names]


def containers(pod: Any) -> list[Any]:
    """Returns a pod's containers, including init containers."""
    return [*pod["spec"].get("initContainers", []), *pod["spec"]["containers"]]


def without_intended_changes(resources: dict[str, Any]) -> dict[str, Any]:
    """Removes what may differ from the released chart: the version labels, the replica annotation and the alert rules."""
    for resource in resources.values():
        for label in ("helm.sh/chart", "app.kubernetes.io/version"):
            resource["metadata"]["labels"].pop(label, None)
        if resource["kind"] == "StatefulSet":
            resource["metadata"].pop("annotations", None)
        if resource["kind"] == "PrometheusRule":
            del resource["spec"]
    return resources


def documented_values() -> dict[str, Any]:
    """Returns all examples of the manual's section on managed clusters as one set of values."""
    page = (HERE.parents[1] / "docs/deployment/kubernetes.md").read_text()
    section = page.split("### Adapt to a managed cluster\n")[1].split("\n##")[0]
    return dict(yaml.safe_load("".join(block.split("```")[0] for block in section.split("```yaml")[1:])))


class Rendering(unittest.TestCase):
    """The resources that Helm sends to Kubernetes."""

    maxDiff = None

    def setUp(self) -> None:
        self.scratch = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.scratch)

    def test_existing_values_render_as_in_the_released_chart(self) -> None:
        # `--reuse-values` combines the new templates with the old defaults.
        reused = shutil.copytree(CHART, self.scratch / "reused")
        (reused / "values.yaml").write_text(helm("show", "values", RELEASED))
        for values in EXISTING_VALUES:
            expected = without_intended_changes(render(values, RELEASED))
            for chart in (CHART, reused):
                with self.subTest(chart=chart.name, values=values):
                    self.assertEqual(without_intended_changes(render(values, chart)), expected)

    def test_documented_values_reach_the_pods(self) -> None:
        values = documented_values()
        resources = render(SECRET | RESTORE | values)
        for name in ("StatefulSet/quorate", "Job/quorate-restart", "Service/quorate"):
            kubernetes_validate.validate(resources[name], "1.27", strict=True)
        self.assertNotIn("65532", json.dumps(resources))
        server, *hooks = pods(resources)
        for pod in (server, *hooks):
            self.assertEqual(pod["spec"]["securityContext"], values["podSecurityContext"])
            self.assertLess(values["podLabels"].items(), pod["metadata"]["labels"].items())
        self.assertEqual(server["spec"]["affinity"], values["affinity"])
        [term] = values["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
        self.assertEqual(term["labelSelector"], resources["StatefulSet/quorate"]["spec"]["selector"])
        extra = values["extraEnv"]
        self.assertEqual([it["env"][-len(extra) :] for it in containers(server)], [extra, extra])
        for hook in hooks:
            self.assertNotIn("affinity", hook["spec"])
            self.assertNotIn("env", containers(hook)[0])
        self.assertEqual([it["nodePort"] for it in resources["Service/quorate"]["spec"]["ports"]], [30848, 31848])
        self.assertNotIn("nodePort", json.dumps(resources["Service/quorate-peers"]))

    def test_container_security_context_applies_to_every_container(self) -> None:
        context = {"readOnlyRootFilesystem": False}
        resources = render(SECRET | RESTORE | {"containerSecurityContext": context})
        self.assertEqual([it["securityContext"] for pod in pods(resources) for it in containers(pod)], [context] * 4)

    def test_node_affinity_keeps_the_default_anti_affinity(self) -> None:
        terms = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "pool", "operator": "Exists"}]}]}
        affinity = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
        default = pods(render(SECRET))[0]["spec"]["affinity"]
        found = [pod["spec"]["affinity"] for pod in pods(render(SECRET | {"affinity": affinity}))]
        self.assertEqual(found, [default | affinity, affinity, affinity])

    def test_variable_may_resemble_one_of_the_chart(self) -> None:
        variable = {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}
        server = pods(render(SECRET | {"extraEnv": [variable]}))[0]
        self.assertEqual(containers(server)[0]["env"][-1], variable)

    def test_subchart_renders_as_the_chart_unless_disabled(self) -> None:
        shutil.copytree(CHART, self.scratch / "charts/quorate")
        dependency = {"name": "quorate", "version": "*", "condition": "quorate.enabled"}
        parent = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}
        values = SECRET | documented_values() | {"enabled": True, "prometheusRule": {"enabled": True}}
        (self.scratch / "Chart.yaml").write_text(json.dumps(parent))
        (self.scratch / "values.yaml").write_text(json.dumps({"global": {"team": "shop"}, "quorate": values}))
        self.assertEqual(render({}, self.scratch), render(values))
        self.assertEqual(render({"quorate": {"enabled": False}}, self.scratch), {})


def claim(ordinal: int, **metadata: Any) -> dict[str, Any]:
    """Returns a volume claim as the StatefulSet controller creates it."""
    labels = {"app.kubernetes.io/component": "server"}
    return {"metadata": {"name": f"data-quorate-{ordinal}", "labels": labels} | metadata}


def stateful_set(values: dict[str, Any], ready: int = 0, chart: Path = CHART) -> dict[str, Any]:
    """Returns the StatefulSet of an installed release. Kubernetes omits a count of zero."""
    return render(SECRET | values, chart)["StatefulSet/quorate"] | {"status": {"readyReplicas": ready} if ready else {}}


class LiveChecks(unittest.TestCase):
    """The checks of an existing release, in a copy of the chart whose `lookup` reads a file.

    recovery.py and upgrade.py run the real `lookup`.
    """

    def setUp(self) -> None:
        scratch = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, scratch)
        self.chart = shutil.copytree(CHART, scratch / "chart")
        call = re.compile(r'lookup "\S+" "\w+" (\S*)\.Release\.Namespace (\$name|\(.*?\))')
        for path in (self.chart / "templates").iterdir():
            path.write_text(call.sub(r'get (\1.Files.Get "live.json" | fromJson) \2 | default dict', path.read_text()))

    def error(self, values: dict[str, Any], *live: dict[str, Any]) -> str:
        """Returns Helm's error for an upgrade with the values, or an empty string."""
        (self.chart / "live.json").write_text(json.dumps({it["metadata"]["name"]: it for it in live}))
        command = [os.environ["HELM"], "template", "quorate", self.chart, "--kube-version=1.27", "--values=-"]
        done = subprocess.run(command, input=json.dumps(SECRET | values), capture_output=True, text=True, check=False)
        return done.stderr if done.returncode else ""

    def test_new_restore_fails_if_a_volume_remains(self) -> None:
        restore = {"restore": {"from": "file:///backups"}}
        earlier = {"restore": {"from": "file:///backups", "before": "yesterday"}}
        for name, live in {
            "running": [stateful_set({}, ready=3), claim(1)],
            "uninstalled": [claim(1)],
            "stopped with the values": [stateful_set(restore | {"replicas": 0}), claim(1)],
            "running after another restore": [stateful_set(earlier, ready=3), claim(1)],
            "after a failed recovery": [stateful_set(RESTORE), claim(1)],
            "running on a deleted claim": [stateful_set({}, ready=3), claim(1, deletionTimestamp="now")],
            "running on a provisioned claim": [stateful_set({}, ready=3), claim(1, labels={})],
        }.items():
            with self.subTest(name):
                error = self.error(restore, *live)
                self.assertIn("delete pvc data-quorate-1`", error)
                self.assertEqual("replicas=0" in error, "running" in name or "failed" in name, error)

    def test_restore_is_accepted_if_repeated_or_into_new_volumes(self) -> None:
        restore = {"restore": {"from": "file:///backups"}}
        mistyped = {"restore": {"from": "file:///backup"}}
        stopped = stateful_set({"replicas": 0})
        for name, (values, *live) in {
            "first install": [restore],
            "deleted claims": [restore, stopped, claim(0, deletionTimestamp="now")],
            "provisioned claims": [restore, claim(0, labels={})],
            "stop": [restore | {"replicas": 0}, stateful_set({}, ready=3), claim(0)],
            "corrected source": [restore, stateful_set(mistyped), claim(0)],
            "scale-up after the restore": [restore | {"replicas": 5}, stateful_set(restore, ready=3), claim(0)],
            "restored by the released chart": [restore, stateful_set(restore, 3, RELEASED), claim(0)],
            "survivor": [RESTORE, stopped, claim(1)],
        }.items():
            with self.subTest(name):
                self.assertEqual(self.error(values, *live), "")

    def test_only_a_lowered_value_scales_down(self) -> None:
        for chart, previous, running, value, is_rejected in (
            (CHART, 3, 5, 3, True),
            (CHART, 3, 7, 5, True),
            (CHART, 0, 5, 3, True),
            (CHART, 3, 5, 5, False),
            (CHART, 3, 5, 0, False),
            (CHART, 3, 0, 3, False),
            (CHART, 5, 5, 3, False),
            (CHART, 5, 7, 3, False),
            (RELEASED, 5, 5, 3, False),
        ):
            with self.subTest(chart=chart.name, previous=previous, running=running, value=value):
                live = stateful_set({"replicas": previous}, chart=chart)
                live["spec"]["replicas"] = running
                error = self.error({"replicas": value}, live)
                self.assertEqual((bool(error), f"--set replicas={running}" in error), (is_rejected, is_rejected), error)


if __name__ == "__main__":
    unittest.main()
