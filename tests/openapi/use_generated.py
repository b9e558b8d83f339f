"""Runs the clients that `run-generated` has compiled in the current directory.

Usage: use_generated.py BINARY
"""

import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path

from later_release import LaterRelease
from node import WITHOUT_PROXY, Node, running_node

CLIENT_TIMEOUT_SECONDS = 300


def java(folder: str) -> list[str]:
    libraries = Path(folder, "classpath").read_text()
    return ["java", "-cp", f"{folder}/target/classes:{libraries}", "UseClient"]


def run(command: list[str], *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([*command, *arguments], capture_output=True, text=True, timeout=CLIENT_TIMEOUT_SECONDS)


def check(label: str, result: subprocess.CompletedProcess[str], expected: str) -> None:
    assert result.returncode == 0 and expected in result.stdout.lower(), f"{label}: {result.stdout}{result.stderr}"
    print(f"{label}: {result.stdout.strip()}")


def cause_problem(node: Node) -> None:
    """Sends an SDK's request without credentials, so that there is a client with a finding."""
    url = f"{node.url}/nacos/v1/cs/configs?dataId=a&group=G"
    try:
        WITHOUT_PROXY.open(urllib.request.Request(url, headers={"User-Agent": "Nacos-Java-Client:v1.4.8"}))
    except urllib.error.HTTPError as denial:
        assert denial.code == 403, denial
    else:
        raise AssertionError("the node does not enforce access control")


def main(binary: str) -> None:
    documented = {"java": java("java-client"), "go": ["go-client/use/client"]}
    default = java("java-default")
    with running_node(binary) as node, LaterRelease(Path("openapi.json")).proxy(node.url) as later_url:
        cause_problem(node)
        for name, command in (documented | {"java-default": default}).items():
            check(name, run(command, "call", node.url, node.token, name), "denied")
        for name, command in documented.items():
            result = run(command, "call", later_url, node.token, f"{name}-later")
            check(f"{name} with a later release", result, "severity unknown_default_open_api")
            check(f"{name} with later examples", run(command, "decode", "examples.json"), "decoded")
        # The proxy must be able to break a client.
        strict = run(default, "call", later_url, node.token, "strict")
        assert strict.returncode != 0 and "laterField" in strict.stderr, strict.stdout + strict.stderr


if __name__ == "__main__":
    main(sys.argv[1])
