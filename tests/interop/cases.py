"""Result reporting and assertions shared by the Python client scripts."""

import os

GROUP = "interop"
# A client with credentials logs in before its first request.
LOGIN = {
    "username": os.environ.get("CLIENT_USER", "nacos"),
    "password": os.environ.get("CLIENT_PASSWORD", "nacos"),
}
# Longer than the long-poll timeout of 1.x clients.
TIMEOUT_SECONDS = 45
UNICODE = "配置 ✓ 😀 \n\t&=+%#\"'<>"

failed = 0


def report(name, error=None):
    """Prints the result of a case."""
    global failed
    if error is None:
        print("ok  ", name, flush=True)
    else:
        failed += 1
        print("FAIL", name, repr(error)[:300], flush=True)


def assert_equal(expected, found):
    assert expected == found, f"expected {expected!r:.80}, found {found!r:.80}"


def describe(instances):
    """Formats instances as sorted port=version pairs, such as "1=a 2=b"."""
    return " ".join(sorted(f"{port}={version}" for port, version in instances))


def end():
    """Prints the summary and returns the exit code."""
    print("all passed" if failed == 0 else f"{failed} failed", flush=True)
    return 1 if failed else 0
