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

from cases import GROUP, LOGIN, SOON, UNICODE, end, same, told
from nacos import NacosClient

used = []


def check(name, body):
    try:
        body()
        told(name)
    except Exception as error:  # report any failure as a result  # noqa: BLE001
        told(name, error)


def connect(servers, namespace=""):
    """Returns a client that keeps its log and caches in the working directory."""
    made = NacosClient(
        servers,
        namespace=namespace,
        **LOGIN,
        logDir=os.path.join(os.getcwd(), "logs"),
    )
    made.set_options(no_snapshot=True)
    used.append(made)
    return made


def becomes(client, key, expected):
    found = None
    for _ in range(100):
        found = client.get_config(key, GROUP)
        if found == expected:
            return
        time.sleep(0.05)
    same(expected, found)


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
    heard = queue.Queue()

    def hears(expected):
        for _ in range(10):
            if heard.get(timeout=SOON) == expected:
                return
        raise AssertionError(f"too many notifications other than {expected}")

    def publish_get():
        for node in nodes:
            same(True, connect(node).publish_config("plain", GROUP, node, config_type="properties"))
            becomes(client, "plain", node)
            becomes(other, "plain", node)
        same(None, client.get_config("absent", GROUP))

    def unicode():
        same(True, client.publish_config("unicode", GROUP, UNICODE))
        becomes(other, "unicode", UNICODE)

    def remove():
        same(True, client.publish_config("removed", GROUP, "x"))
        becomes(client, "removed", "x")
        same(True, client.remove_config("removed", GROUP))
        becomes(client, "removed", None)
        same(True, client.remove_config("removed", GROUP))

    def namespaces():
        inside = connect(servers, "space-1")
        same(True, inside.publish_config("plain", GROUP, "inside"))
        becomes(inside, "plain", "inside")
        becomes(client, "plain", nodes[-1])

    def listen():
        client.add_config_watcher("heard", GROUP, lambda event: heard.put(event["content"]))
        for content in ("created", "changed"):
            same(True, other.publish_config("heard", GROUP, content))
            hears(content)
        same(True, other.remove_config("heard", GROUP))
        hears(None)
        same(True, other.publish_config("heard", GROUP, "again"))
        hears("again")

    def silent():
        same(True, other.publish_config("heard", GROUP, "again"))
        time.sleep(3)
        same(True, heard.empty())

    def many():
        left, all_told = set(range(500)), threading.Event()

        def listener(event):
            if event["content"] == "told":
                left.discard(int(event["data_id"].removeprefix("many-")))
                if not left:
                    all_told.set()

        for number in range(500):
            client.add_config_watcher(f"many-{number}", GROUP, listener)
        for number in range(500):
            same(True, other.publish_config(f"many-{number}", GROUP, "told"))
        assert all_told.wait(2 * SOON), f"{len(left)} listeners were not notified"

    def after():
        eventually(lambda: client.publish_config("plain", GROUP, "after"))
        becomes(client, "plain", "after")

    def listen_after():
        eventually(lambda: client.publish_config("heard", GROUP, "after"))
        hears("after")

    check("publish, get", publish_get)
    check("unicode", unicode)
    print("lacks 1 MiB: the client puts the content into the request's line, which is limited")
    check("remove", remove)
    check("namespaces are apart", namespaces)
    print("lacks compare and set: not supported by this client")
    check("a listener hears of creation, change and removal", listen)
    check("the same content is silent", silent)
    check("500 keys", many)
    if len(nodes) > 1:
        print("KILL", flush=True)
        sys.stdin.readline()
        check("publish, get with a node killed", after)
        check("a listener hears with a node killed", listen_after)
    for one in used:
        # Stop the client's helper process, which would outlive this one.
        if getattr(one, "process_mgr", None):
            one.process_mgr.shutdown()
    # A normal exit would wait for the client's threads with pending long polls.
    os._exit(end())


if __name__ == "__main__":
    main(sys.argv[1:])
