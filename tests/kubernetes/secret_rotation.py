"""Runs the manual's commands for rotating the cluster secret. tests/kubernetes/rotate-secret provides the tools.

chart-0.5.0.tgz is the last released chart that wrote its Secret as `stringData`:

    git archive --format=tar.gz --prefix=quorate/ f7f8ccde:deploy/kubernetes/chart
"""

import base64
import json
import os
import re
import tempfile
import unittest
from pathlib import Path
from typing import Any

from api_server import api_server, background
from commands import CommandError, get, run, wait_for

CHART = "deploy/kubernetes/chart"
RELEASED = "tests/kubernetes/chart-0.5.0.tgz"
OLD = "old-secret-0123456789"
NEW = "new-secret-0123456789"
# No Job completes without a kubelet.
NO_HOOKS = "--set=upgrade.automatic=false,scaleDown.job=never"


def documented_commands(heading: str) -> list[str]:
    """Returns the shell commands in a section of the manual."""
    page = Path("docs/deployment/kubernetes.md").read_text()
    section = page.split(f"### {heading}\n")[1].split("\n##")[0]
    script = "".join(re.findall(r"```sh\n(.*?)```", section, re.DOTALL)).replace("\\\n", "")
    return [line for line in script.splitlines() if not line.startswith("#")]


ADD, SWAP, FINISH = documented_commands("With the chart's Secret")
LIST_KEYS, REMOVE_LEFTOVER = documented_commands("Remove a leftover secret")


def shell(command: str, chart: str = CHART, old: str = OLD, new: str = NEW) -> str:
    """Runs a command of the manual."""
    return run("env", f"OLD={old}", f"NEW={new}", "sh", "-c", command.replace(CHART, chart))


def install(chart: str, *flags: str) -> None:
    """Installs a chart that manages the Secret."""
    run("helm", "install", "quorate", chart, NO_HOOKS, f"--set=clusterSecret.value={OLD}", *flags)


def upgrade(*flags: str) -> None:
    """Upgrades to the current chart."""
    run("helm", "upgrade", "quorate", CHART, "--reset-then-reuse-values", *flags)


def stored_keys() -> dict[str, str]:
    """Returns the content of the Secret."""
    return {key: base64.b64decode(value).decode() for key, value in get("secret", "quorate-cluster")["data"].items()}


def pod_template() -> Any:
    """Returns the pod template. The restart hook replaces the pods whenever it changes."""
    return get("statefulset", "quorate")["spec"]["template"]


def mount_secret(root: Path) -> dict[str, str]:
    """Writes the Secret's files below the root, as a kubelet would. Returns the variables that name them."""
    pod = pod_template()["spec"]
    [container] = pod["containers"]
    volumes = {it["name"]: it["secret"] for it in pod["volumes"] if "secret" in it}
    stored = stored_keys()
    for mount in container["volumeMounts"]:
        if volume := volumes.get(mount["name"]):
            directory = Path(f"{root}{mount['mountPath']}")
            directory.mkdir(parents=True)
            for item in volume["items"]:
                if item["key"] in stored or not volume.get("optional"):
                    (directory / item["path"]).write_text(stored[item["key"]])
    return {it["name"]: f"{root}{it['value']}" for it in container["env"] if it["name"].endswith("_FILE")}


def is_accepted(secret: str, server: str, root: Path) -> bool:
    """Returns whether the node accepts a request that is signed with the secret."""
    (root / "candidate").write_text(secret)
    try:
        run("quorate", "cluster", "status", f"--server={server}", f"--cluster-secret-file={root / 'candidate'}")
    except CommandError as error:
        if "the server rejected the cluster secret" not in str(error):
            raise
        return False
    return True


def accepted_secrets() -> set[str]:
    """Starts a node with the files of a new pod, and returns which of OLD and NEW it accepts."""
    root = Path(tempfile.mkdtemp())
    data = root / "data"
    listeners = [f"--{name}-listen=127.0.0.1:0" for name in ("http", "grpc", "peer")]
    env = {"PATH": os.environ["PATH"], "QUORATE_AUTH": "enforce"} | mount_secret(root)
    with background(root, "quorate", "serve", f"--data-dir={data}", *listeners, env=env):
        port = wait_for("the node's port", lambda: json.loads((data / "ports.json").read_text())["http"], 60)
        wait_for("the node", lambda: run("quorate", "health", f"--data-dir={data}") is not None, 60)
        return {secret for secret in (OLD, NEW) if is_accepted(secret, f"http://127.0.0.1:{port}", root)}


class Rotation(unittest.TestCase):
    """What the API server stores, and what a node then accepts."""

    maxDiff = None

    @classmethod
    def setUpClass(cls) -> None:
        cls.enterClassContext(api_server(Path(tempfile.mkdtemp())))

    def setUp(self) -> None:
        namespace = self._testMethodName.replace("_", "-")[-60:].strip("-")
        run("kubectl", "create", "namespace", namespace)
        run("kubectl", "config", "set-context", "--current", f"--namespace={namespace}")

    def assert_rotated(self) -> None:
        self.assertEqual(accepted_secrets(), {NEW})
        self.assertEqual(stored_keys(), {"cluster-secret": NEW})

    def test_each_step_restarts_the_pods_and_the_last_rejects_the_old_secret(self) -> None:
        install(CHART)
        self.assertEqual(accepted_secrets(), {OLD})
        for command, expected in ((ADD, {OLD, NEW}), (SWAP, {OLD, NEW}), (FINISH, {NEW})):
            before = pod_template()
            shell(command)
            self.assertNotEqual(pod_template(), before, command)
            self.assertEqual(accepted_secrets(), expected, command)
        self.assert_rotated()

    def test_cleared_first_password_is_removed_without_a_restart(self) -> None:
        password = 'p\u00e4ss: "word" #1'
        install(CHART, f"--set-literal=clusterSecret.firstPassword={password}")
        self.assertEqual(stored_keys()["first-password"], password)
        before = pod_template()
        upgrade("--set=clusterSecret.firstPassword=")
        self.assertEqual(stored_keys(), {"cluster-secret": OLD})
        self.assertEqual(pod_template(), before)

    def test_rollback_restores_the_secrets_of_each_step(self) -> None:
        install(CHART)
        for command in (ADD, SWAP, FINISH):
            shell(command)
        run("helm", "rollback", "quorate", "3")
        self.assertEqual(stored_keys(), {"cluster-secret": NEW, "other-cluster-secret": OLD})
        run("helm", "rollback", "quorate", "2")
        self.assertEqual(stored_keys(), {"cluster-secret": OLD, "other-cluster-secret": NEW})
        run("helm", "rollback", "quorate", "1")
        self.assertEqual(stored_keys(), {"cluster-secret": OLD})

    def test_own_secret_rotates_with_the_chart_and_the_manifests(self) -> None:
        installations = (
            f"helm install quorate {CHART} --set clusterSecret.existingSecret=quorate-cluster",
            "kubectl apply -f deploy/kubernetes/quorate.yaml",
        )
        add, swap, finish = documented_commands("With your own Secret")
        for installation in installations:
            with self.subTest(installation):
                run("kubectl", "delete", "--ignore-not-found", "secret/quorate-cluster", "statefulset/quorate")
                run("kubectl", "create", "secret", "generic", "quorate-cluster", f"--from-literal=cluster-secret={OLD}")
                shell(installation)
                shell(add)
                self.assertEqual(accepted_secrets(), {OLD, NEW})
                shell(swap)
                self.assertEqual(stored_keys(), {"cluster-secret": NEW, "other-cluster-secret": OLD})
                shell(finish)
                self.assert_rotated()

    def test_upgrade_from_released_chart_keeps_the_secret_and_rolls_back(self) -> None:
        install(RELEASED, "--set=clusterSecret.firstPassword=first-password-1")
        before = (stored_keys(), pod_template())
        upgrade()
        self.assertEqual(stored_keys(), before[0])
        run("helm", "rollback", "quorate", "1")
        self.assertEqual((stored_keys(), pod_template()), before)

    def test_rotation_continues_after_upgrade_from_released_chart(self) -> None:
        install(RELEASED)
        shell(ADD, RELEASED)
        before = pod_template()["spec"]["volumes"]
        upgrade()
        self.assertEqual(pod_template()["spec"]["volumes"], before)
        self.assertEqual(accepted_secrets(), {OLD, NEW})
        shell(SWAP)
        shell(FINISH)
        self.assert_rotated()

    def test_last_step_rejects_the_old_secret_if_it_also_upgrades_the_chart(self) -> None:
        install(RELEASED)
        shell(ADD, RELEASED)
        shell(SWAP, RELEASED)
        shell(FINISH)
        self.assertEqual(accepted_secrets(), {NEW})

    def rotate_with_released_chart(self) -> None:
        install(RELEASED)
        for command in (ADD, SWAP, FINISH):
            shell(command, RELEASED)
        self.assertEqual(accepted_secrets(), {OLD, NEW})

    def test_upgrade_restarts_the_pods_without_a_leftover(self) -> None:
        self.rotate_with_released_chart()
        before = pod_template()
        upgrade()
        self.assertNotEqual(pod_template(), before)
        self.assertEqual(accepted_secrets(), {NEW})
        self.assertIn("other-cluster-secret", shell(LIST_KEYS))
        shell(REMOVE_LEFTOVER)
        # The patch must cause no conflict in the next rotation.
        for command in (ADD, SWAP, FINISH):
            shell(command, old=NEW, new=OLD)
        self.assertEqual(stored_keys(), {"cluster-secret": OLD})

    def test_documented_commands_remove_a_leftover_of_the_released_chart(self) -> None:
        self.rotate_with_released_chart()
        listing = shell(LIST_KEYS)
        self.assertIn("other-cluster-secret", listing)
        self.assertNotIn(OLD, listing)
        shell(REMOVE_LEFTOVER)
        self.assertNotIn("other-cluster-secret", shell(LIST_KEYS))
        self.assert_rotated()
        upgrade()
        run("helm", "rollback", "quorate")
        self.assertEqual(stored_keys(), {"cluster-secret": NEW})


if __name__ == "__main__":
    unittest.main()
