"""Publishes and views a config with the generated client, on a node that enforces access control.

Usage: use_client.py BINARY
"""

import contextlib
import json
import secrets
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import httpx
from quorate_client import AuthenticatedClient, Client, models
from quorate_client.api.access import change_access
from quorate_client.api.changes import apply_changes
from quorate_client.api.configs import view_config

START_TIMEOUT_SECONDS = 60
CONTENT = "greeting: 你好\n"


@contextlib.contextmanager
def running_node(binary: str, home: Path) -> Iterator[tuple[str, str]]:
    """Starts a node, and yields its URL and the administrator's token."""
    login = {"username": "nacos", "password": secrets.token_hex()}
    (home / "password").write_text(login["password"])
    command = [binary, "serve", "--data-dir=data", "--auth=enforce", "--first-password-file=password", "--log=error"]
    command += [f"--{port}-listen=127.0.0.1:0" for port in ("http", "grpc", "peer")]
    with subprocess.Popen(command, cwd=home, env={}) as node, contextlib.ExitStack() as cleanup:
        cleanup.callback(node.terminate)
        deadline = time.monotonic() + START_TIMEOUT_SECONDS
        while True:
            try:
                url = f"http://127.0.0.1:{json.loads((home / 'data/ports.json').read_text())['http']}"
                response = httpx.post(f"{url}/nacos/v1/auth/login", data=login, trust_env=False).raise_for_status()
                break
            except (OSError, ValueError, httpx.HTTPError):
                if node.poll() is not None or time.monotonic() > deadline:
                    raise
                time.sleep(0.1)
        yield url, response.json()["accessToken"]


def check(url: str, token: str) -> None:
    without_proxy = {"trust_env": False}
    client = AuthenticatedClient(url, token=token, httpx_args=without_proxy)
    publish = models.Publish(group="G", data_id="app.yaml", content=CONTENT, only=models.Existence.NEW)
    changes = models.Changes(changes=[models.ChangePartPublish(publish=publish)])
    done = apply_changes.sync(client=client, body=changes)
    assert isinstance(done, models.Done), done

    view = view_config.sync(client=client, group="G", data_id="app.yaml", min_revision=done.revision)
    assert isinstance(view, models.ConfigView), view
    assert (view.content, view.revision, view.user) == (CONTENT, done.revision, "nacos"), view

    conflict = apply_changes.sync(client=client, body=changes)
    assert isinstance(conflict, models.Error) and conflict.change == 1, conflict

    denial = view_config.sync(client=Client(url, httpx_args=without_proxy), group="G", data_id="app.yaml")
    assert isinstance(denial, models.ErrorPage) and denial.status == 403, denial

    add_user = models.AccessChangeObject(add_user=models.AccessChangeObjectAddUser(name="nacos"))
    rejection = change_access.sync(client=client, body=add_user)
    assert isinstance(rejection, models.ErrorPage) and "nacos" in rejection.message, rejection
    print(f"the generated client published and viewed revision {done.revision}")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder, running_node(sys.argv[1], Path(folder)) as started:
        check(*started)
