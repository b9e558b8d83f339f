"""Runs commands and waits for conditions."""

import json
import subprocess
import time
from collections.abc import Callable
from typing import Any, TypeVar

T = TypeVar("T")


class CommandError(Exception):
    """A command exited with a nonzero status. The message includes its output."""


def run(*command: object, stdin: str = "") -> str:
    """Runs a command and returns its standard output."""
    words = [str(word) for word in command]
    done = subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=900, check=False)
    if done.returncode != 0:
        raise CommandError(f"{' '.join(words)}: {done.stdout}{done.stderr}")
    return done.stdout


def get(*arguments: str) -> Any:
    """Returns the result of `kubectl get`."""
    return json.loads(run("kubectl", "get", "--output=json", *arguments))


def apply(*resources: dict[str, Any]) -> None:
    """Creates or updates Kubernetes resources."""
    items = json.dumps({"apiVersion": "v1", "kind": "List", "items": resources})
    run("kubectl", "apply", "--filename=-", stdin=items)


def wait_for(description: str, condition: Callable[[], T], seconds: float = 180) -> T:
    """Polls until the condition returns a true value, and returns that value."""
    deadline = time.monotonic() + seconds
    last_error: Exception | None = None
    while time.monotonic() < deadline:
        try:
            if value := condition():
                return value
        except (CommandError, OSError) as error:
            last_error = error
        time.sleep(1)
    raise TimeoutError(f"timed out waiting for {description}; last error: {last_error}")
