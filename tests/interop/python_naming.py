"""Naming cases for nacos-sdk-python 1.0.0 (1.x HTTP API).

Arguments: the node addresses. Prints one line per case. Prints KILL to request that a node be
killed, then waits for a line on standard input.

This client sends heartbeats only if given an interval, and polls instance lists instead of
receiving pushes. A listener is notified of one instance at a time, and not of the instances in
the first response.
"""

import os
import queue
import sys
import time

from cases import GROUP, LOGIN, TIMEOUT_SECONDS, end, assert_equal, describe, report
from nacos import NacosClient
from nacos.listener import SubscribeListener

IP = "127.0.0.1"
# Timeouts after which an instance without heartbeats expires.
BEATS = {
    "preserved.heart.beat.interval": "1000",
    "preserved.heart.beat.timeout": "3000",
    "preserved.ip.delete.timeout": "5000",
}


def check(name, body):
    try:
        body()
        report(name)
    except Exception as error:  # report any failure as a result  # noqa: BLE001
        report(name, error)


def connect(servers, namespace=""):
    logs = os.path.join(os.getcwd(), "logs")
    return NacosClient(servers, namespace=namespace, logDir=logs, **LOGIN)


def register(client, service, port, version="a", beats=1, **more):
    more = {"group_name": GROUP, "heartbeat_interval": beats, **more}
    metadata = {"version": version, **BEATS}
    assert_equal(True, client.add_naming_instance(service, IP, port, metadata=metadata, **more))


def deregister(client, service, port, **more):
    assert_equal(True, client.remove_naming_instance(service, IP, port, group_name=GROUP, **more))


def listed(client, service, group=GROUP):
    return client.list_naming_instance(service, group_name=group)["hosts"]


def ports(instances):
    return describe((one["port"], one["metadata"]["version"]) for one in instances)


def await_value(client, service, expected, group=GROUP):
    found = None
    for _ in range(20 * TIMEOUT_SECONDS):
        found = ports(listed(client, service, group))
        if found == expected:
            return
        time.sleep(0.05)
    assert_equal(expected, found)


def eventually(action):
    for left in range(20, -1, -1):
        try:
            return action()
        except Exception:  # the queried node is down
            if left == 0:
                raise
        time.sleep(0.5)


class RecordingListener:
    """Subscribes to a service and tracks its notifications."""

    def __init__(self, client, service):
        self.events = queue.Queue()
        listener = SubscribeListener(fn=self.take, listener_name="watched")
        client.subscribe(listener, 0.5, service, group_name=GROUP)
        # The client's polling timer would stop permanently if a killed node aborted a response.
        for timer in client.subscribe_timer_manager.all_timers().values():
            timer.set_ignore_ex(True)

    def take(self, event, instance):
        found = instance.instance
        self.events.put(f"{event} {found['port']}={found['metadata']['version']}")

    def receives(self, expected):
        others = []
        while True:
            try:
                found = self.events.get(timeout=TIMEOUT_SECONDS)
            except queue.Empty:
                raise AssertionError(f"no notification for {expected}; received {others}") from None
            if found == expected:
                return
            others.append(found)


def main(nodes):
    servers = ",".join(nodes)
    client, other = connect(servers), connect(nodes[-1])

    def first():
        register(client, "plain", 1)
        for node in nodes:
            await_value(connect(node), "plain", "1=a")
        deregister(client, "plain", 1)
        await_value(other, "plain", "")

    def receive():
        register(other, "watched", 9)
        await_value(client, "watched", "9=a")
        received = RecordingListener(client, "watched")
        time.sleep(1)
        register(other, "watched", 1)
        received.receives("ADDED 1=a")
        register(other, "watched", 1, "b")
        received.receives("MODIFIED 1=b")
        deregister(other, "watched", 1)
        received.receives("DELETED 1=b")

    def unsubscribes():
        register(other, "unheard", 9)
        await_value(client, "unheard", "9=a")
        received = RecordingListener(client, "unheard")
        time.sleep(1)
        client.unsubscribe("unheard")
        register(other, "unheard", 1)
        await_value(client, "unheard", "1=a 9=a")
        time.sleep(2)
        assert_equal(True, received.events.empty())

    def weights():
        register(client, "weights", 1, weight=2.5)
        await_value(other, "weights", "1=a")
        assert_equal(2.5, listed(other, "weights")[0]["weight"])
        register(client, "weights", 1, "b", weight=0)
        await_value(other, "weights", "1=b")

    def disabled():
        register(client, "disabled", 1, enable=False)
        register(client, "enabled", 1)
        await_value(other, "enabled", "1=a")
        assert_equal("", ports(listed(other, "disabled")))
        register(client, "disabled", 1, "b")
        await_value(other, "disabled", "1=b")

    def isolation():
        namespaced = connect(servers, "space-1")
        register(namespaced, "apart", 1)
        register(client, "apart", 2)
        register(client, "apart", 3, group_name="another")
        await_value(namespaced, "apart", "1=a")
        await_value(other, "apart", "2=a")
        await_value(other, "apart", "3=a", "another")

    def persistent():
        register(client, "persistent", 1, ephemeral=False)
        time.sleep(8)
        assert_equal("1=a", ports(listed(other, "persistent")))
        deregister(other, "persistent", 1, ephemeral=False)
        await_value(client, "persistent", "")

    def deregistered():
        # Registering without heartbeats simulates a client that has exited.
        register(client, "brief", 1, beats=None)
        await_value(other, "brief", "1=a")
        await_value(other, "brief", "")

    subscribers, expected_instances = [], []

    def twenty():
        register(other, "lasting", 9)
        subscribers.extend(RecordingListener(connect(servers), "lasting") for _ in range(20))
        time.sleep(1)
        for port in range(100, 120):
            register(client, "lasting", port)
            expected_instances.append(f"{port}=a")
        for one in subscribers:
            for instance in expected_instances:
                one.receives(f"ADDED {instance}")

    def after():
        eventually(lambda: register(client, "after", 1))
        await_value(other, "after", "1=a")

    def receive_after_failure():
        eventually(lambda: register(client, "lasting", 200, "b"))
        for one in subscribers:
            one.receives("ADDED 200=b")

    def nothing_missed():
        # Longer than the heartbeat timeout.
        time.sleep(6)
        for one in subscribers:
            while not one.events.empty():
                assert_equal("", one.events.get())

    check("register, list, deregister", first)
    check("a subscriber is notified of instance changes", receive)
    check("unsubscribe", unsubscribes)
    print("unsupported batch registration: not supported by this client")
    check("weights", weights)
    check("disabled instances", disabled)
    check("groups and namespaces are isolated", isolation)
    check("a persistent instance survives its client", persistent)
    check("closing a client removes its instance", deregistered)
    check("20 subscribers", twenty)
    if len(nodes) > 1:
        print("KILL", flush=True)
        sys.stdin.readline()
        check("register with a node killed", after)
        check("subscribers are notified with a node killed", receive_after_failure)
        check("no instance is missed with a node killed", nothing_missed)
    os._exit(end())


if __name__ == "__main__":
    main(sys.argv[1:])
