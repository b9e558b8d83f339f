"""Config cases for nacos-sdk-python 1.0.0 (1.x HTTP API).

Arguments: the node addresses. Prints one line per case. Prints KILL to request that a node be
killed, then waits for a line on standard input.

Client behavior, from its source and from requests recorded with a stub server:

- It uses /nacos/v1/cs/configs and /nacos/v1/cs/configs/listener, and logs in only if it has a
  user name.
- A publish is a POST with all parameters in the query string, an empty body and no
  Content-Type. A space is sent as "+". Get and delete also use the query string.
- Only the body "true" is success, and 404 on a get is absent. On 500, 502 and 503 it tries the
  next server. It times out after 3 s, before the server's 5 s deadline.
- A long poll is a form, encoded once and held for 30 s. Without a namespace, each line ends in
  an empty fourth field. An unseen key has an empty MD5, so the first poll returns immediately
  if the key exists. It never sends the no-hangup header.
"""

import os
import queue
import sys
import threading
import time

from cases import GROUP, LOGIN, TIMEOUT_SECONDS, UNICODE, end, assert_equal, report
from nacos import NacosClient

clients = []


def check(name, body):
    try:
        body()
        report(name)
    except Exception as error:  # report any failure as a result  # noqa: BLE001
        report(name, error)


def connect(servers, namespace=""):
    """Returns a client that keeps its log and caches in the working directory."""
    made = NacosClient(
        servers,
        namespace=namespace,
        **LOGIN,
        logDir=os.path.join(os.getcwd(), "logs"),
    )
    made.set_options(no_snapshot=True)
    clients.append(made)
    return made


def await_value(client, key, expected):
    found = None
    for _ in range(100):
        found = client.get_config(key, GROUP)
        if found == expected:
            return
        time.sleep(0.05)
    assert_equal(expected, found)


def eventually(action):
    for _ in range(20):
        try:
            if action():
                return
        except Exception:  # the queried node is down  # noqa: BLE001, S110
            pass
        time.sleep(0.5)
    raise AssertionError("all attempts failed")


def main(nodes):
    servers = ",".join(nodes)
    client, other = connect(servers), connect(nodes[-1])
    received = queue.Queue()

    def receives(expected):
        for _ in range(10):
            if received.get(timeout=TIMEOUT_SECONDS) == expected:
                return
        raise AssertionError(f"too many notifications other than {expected}")

    def publish_get():
        for node in nodes:
            assert_equal(True, connect(node).publish_config("plain", GROUP, node, config_type="properties"))
            await_value(client, "plain", node)
            await_value(other, "plain", node)
        assert_equal(None, client.get_config("absent", GROUP))

    def unicode():
        assert_equal(True, client.publish_config("unicode", GROUP, UNICODE))
        await_value(other, "unicode", UNICODE)

    def remove():
        assert_equal(True, client.publish_config("removed", GROUP, "x"))
        await_value(client, "removed", "x")
        assert_equal(True, client.remove_config("removed", GROUP))
        await_value(client, "removed", None)
        assert_equal(True, client.remove_config("removed", GROUP))

    def namespaces():
        namespaced = connect(servers, "space-1")
        assert_equal(True, namespaced.publish_config("plain", GROUP, "inside"))
        await_value(namespaced, "plain", "inside")
        await_value(client, "plain", nodes[-1])

    def listen():
        client.add_config_watcher("watched", GROUP, lambda event: received.put(event["content"]))
        for content in ("created", "changed"):
            assert_equal(True, other.publish_config("watched", GROUP, content))
            receives(content)
        assert_equal(True, other.remove_config("watched", GROUP))
        receives(None)
        assert_equal(True, other.publish_config("watched", GROUP, "again"))
        receives("again")

    def silent():
        assert_equal(True, other.publish_config("watched", GROUP, "again"))
        time.sleep(3)
        assert_equal(True, received.empty())

    def many():
        left, all_notified = set(range(500)), threading.Event()

        def listener(event):
            if event["content"] == "notified":
                left.discard(int(event["data_id"].removeprefix("many-")))
                if not left:
                    all_notified.set()

        for number in range(500):
            client.add_config_watcher(f"many-{number}", GROUP, listener)
        for number in range(500):
            assert_equal(True, other.publish_config(f"many-{number}", GROUP, "notified"))
        assert all_notified.wait(2 * TIMEOUT_SECONDS), f"{len(left)} listeners were not notified"

    def after():
        eventually(lambda: client.publish_config("plain", GROUP, "after"))
        await_value(client, "plain", "after")

    def listen_after():
        eventually(lambda: client.publish_config("watched", GROUP, "after"))
        receives("after")

    check("publish, get", publish_get)
    check("unicode", unicode)
    print("unsupported 1 MiB: the client puts the content into the request's line, which is limited")
    check("remove", remove)
    check("namespaces are isolated", namespaces)
    print("unsupported compare and set: not supported by this client")
    check("a listener is notified of creation, change and removal", listen)
    check("unchanged content sends no notification", silent)
    check("500 keys", many)
    if len(nodes) > 1:
        print("KILL", flush=True)
        sys.stdin.readline()
        check("publish, get with a node killed", after)
        check("a listener is notified with a node killed", listen_after)
    for one in clients:
        # Stop the client's helper process, which would outlive this one.
        if getattr(one, "process_mgr", None):
            one.process_mgr.shutdown()
    # A normal exit would wait for the client's threads with pending long polls.
    os._exit(end())


if __name__ == "__main__":
    main(sys.argv[1:])
