"""A node that enforces access control, for the generated clients."""

import contextlib
import json
import secrets
import subprocess
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

START_TIMEOUT_SECONDS = 60
WITHOUT_PROXY = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Node(NamedTuple):
    url: str
    # The administrator's token.
    token: str


@contextlib.contextmanager
def running_node(binary: str) -> Iterator[Node]:
    login = {"username": "nacos", "password": secrets.token_hex()}
    form = urllib.parse.urlencode(login).encode()
    command = [binary, "serve", "--data-dir=data", "--auth=enforce", "--first-password-file=password", "--log=error"]
    command += [f"--{port}-listen=127.0.0.1:0" for port in ("http", "grpc", "peer")]
    with contextlib.ExitStack() as cleanup:
        home = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        (home / "password").write_text(login["password"])
        process = cleanup.enter_context(subprocess.Popen(command, cwd=home, env={}))
        cleanup.callback(process.terminate)
        deadline = time.monotonic() + START_TIMEOUT_SECONDS
        while True:
            try:
                url = f"http://127.0.0.1:{json.loads((home / 'data/ports.json').read_text())['http']}"
                with WITHOUT_PROXY.open(f"{url}/nacos/v1/auth/login", form) as response:
                    token = json.load(response)["accessToken"]
                break
            except (OSError, ValueError):
                if process.poll() is not None or time.monotonic() > deadline:
                    raise
                time.sleep(0.1)
        yield Node(url, token)
