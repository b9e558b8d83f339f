"""Tests the rendered chart without a cluster. deploy/kubernetes/check.sh sets HELM to each Helm binary.

chart-0.8.0.tgz is the released chart, so that these tests need no Git history:

    git archive --format=tar.gz --prefix=quorate/ 117ca3a3:deploy/kubernetes/chart
"""

import json
import os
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
    """Removes what may differ from the released chart: the version labels and the alert rules."""
    for resource in resources.values():
        for label in ("helm.sh/chart", "app.kubernetes.io/version"):
            resource["metadata"]["labels"].pop(label, None)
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


if __name__ == "__main__":
    unittest.main()
