"""Naming cases for nacos-sdk-python 2.0 and later (gRPC).

Arguments: the node addresses. Prints one line per case. Prints KILL to request that a node be
killed, then waits for a line on standard input.
"""

import asyncio
import os
import sys

from cases import GROUP, LOGIN, TIMEOUT_SECONDS, end, assert_equal, describe, report
from v2.nacos import (
    BatchRegisterInstanceParam,
    ClientConfigBuilder,
    DeregisterInstanceParam,
    GRPCConfig,
    ListInstanceParam,
    ListServiceParam,
    NacosNamingService,
    RegisterInstanceParam,
    SubscribeServiceParam,
)

IP = "127.0.0.1"
clients = 0


async def check(name, body):
    try:
        await body()
        report(name)
    except Exception as error:  # report any failure as a result  # noqa: BLE001
        report(name, error)


async def connect(servers, namespace=""):
    global clients
    clients += 1
    builder = ClientConfigBuilder().server_address(servers).namespace_id(namespace)
    builder = builder.username(LOGIN["username"]).password(LOGIN["password"])
    builder = builder.cache_dir(f"{os.getcwd()}/cache-{clients}").load_cache_at_start(False)
    config = builder.log_level("ERROR").grpc_config(GRPCConfig(grpc_timeout=5000)).build()
    # Otherwise the client ignores the removal of a service's last instance.
    config.set_update_cache_when_empty(True)
    return await NacosNamingService.create_naming_service(config)


def instance(service, port, version="a", **more):
    return RegisterInstanceParam(
        service_name=service, group_name=more.pop("group", GROUP), ip=IP, port=port,
        metadata={"version": version}, **more,
    )


async def register(client, service, port, version="a", **more):
    assert_equal(True, await client.register_instance(instance(service, port, version, **more)))


async def deregister(client, service, port, ephemeral=True):
    deregistered = DeregisterInstanceParam(
        service_name=service, group_name=GROUP, ip=IP, port=port, ephemeral=ephemeral
    )
    assert_equal(True, await client.deregister_instance(deregistered))


def ports(instances):
    return describe((one.port, one.metadata["version"]) for one in instances)


async def instances(client, service, group=GROUP, healthy_only=None):
    """Returns the client's cached list. The first call subscribes, and pushes update it."""
    query = ListInstanceParam(
        service_name=service, group_name=group, subscribe=True, healthy_only=healthy_only
    )
    return await client.list_instances(query)


async def close(client):
    # Before 3.0, the client awaits a non-awaitable value and raises after the work is done.
    try:
        await client.shutdown()
    except TypeError:
        pass


async def await_value(client, service, expected, **more):
    found = None
    for _ in range(20 * TIMEOUT_SECONDS):
        found = ports(await instances(client, service, **more))
        if found == expected:
            return
        await asyncio.sleep(0.05)
    assert_equal(expected, found)


async def eventually(action):
    for left in range(20, -1, -1):
        try:
            return await action()
        except Exception:  # the queried node is down
            if left == 0:
                raise
        await asyncio.sleep(0.5)


class RecordingListener:
    def __init__(self, service):
        self.lists = asyncio.Queue()
        self.param = SubscribeServiceParam(
            service_name=service, group_name=GROUP, subscribe_callback=self.take
        )

    async def take(self, found):
        await self.lists.put(ports(found))

    async def receives(self, expected):
        others = []
        while True:
            try:
                found = await asyncio.wait_for(self.lists.get(), TIMEOUT_SECONDS)
            except TimeoutError:
                raise AssertionError(f"no notification for {expected}; received {others}") from None
            if found == expected:
                return
            others.append(found)


async def main(nodes):
    servers = ",".join(nodes)
    client, other = await connect(servers), await connect(nodes[-1])
    received = RecordingListener("watched")

    async def listed():
        await register(client, "plain", 1)
        for node in nodes:
            await await_value(await connect(node), "plain", "1=a")
        names = await other.list_services(ListServiceParam(group_name=GROUP, page_size=100))
        assert_equal(True, "plain" in names.services)
        await deregister(client, "plain", 1)
        await await_value(other, "plain", "")

    async def receive():
        await client.subscribe(received.param)
        await register(other, "watched", 1)
        await received.receives("1=a")
        third = await connect(servers)
        await register(third, "watched", 2)
        await received.receives("1=a 2=a")
        await register(other, "watched", 1, "b")
        await received.receives("1=b 2=a")
        assert_equal("1=b 2=a", ports(await instances(client, "watched")))
        await deregister(other, "watched", 1)
        await received.receives("2=a")
        await deregister(third, "watched", 2)
        await received.receives("")

    async def unsubscribes():
        await client.unsubscribe(received.param)
        await register(other, "watched", 3)
        await await_value(other, "watched", "3=a")
        await asyncio.sleep(2)
        assert_equal(True, received.lists.empty())

    async def batch():
        def of(*ports_of):
            listed = [instance("batch", port) for port in ports_of]
            return BatchRegisterInstanceParam(
                service_name="batch", group_name=GROUP, instances=listed
            )

        assert_equal(True, await client.batch_register_instances(of(1, 2, 3)))
        await await_value(other, "batch", "1=a 2=a 3=a")
        assert_equal(True, await client.batch_deregister_instances(of(2)))
        await await_value(other, "batch", "1=a 3=a")
        await deregister(client, "batch", 1)
        await await_value(other, "batch", "3=a")

    async def weights():
        await register(client, "weights", 1, weight=2.5)
        await await_value(other, "weights", "1=a")
        assert_equal(2.5, (await instances(other, "weights"))[0].weight)
        await register(client, "weights", 1, "b", weight=0)
        await await_value(other, "weights", "1=b")
        assert_equal("", ports(await instances(other, "weights", healthy_only=True)))

    async def disabled():
        await register(client, "disabled", 1, enabled=False)
        await register(client, "enabled", 1)
        await await_value(other, "enabled", "1=a")
        assert_equal("", ports(await instances(other, "disabled")))
        await register(client, "disabled", 1, "b")
        await await_value(other, "disabled", "1=b")

    async def isolation():
        namespaced = await connect(servers, "space-1")
        await register(namespaced, "apart", 1)
        await register(client, "apart", 2)
        await register(client, "apart", 3, group="another")
        await await_value(namespaced, "apart", "1=a")
        await await_value(other, "apart", "2=a")
        await await_value(other, "apart", "3=a", group="another")

    async def persistent():
        short_lived = await connect(servers)
        await register(short_lived, "persistent", 1, ephemeral=False)
        await await_value(other, "persistent", "1=a")
        await close(short_lived)
        await asyncio.sleep(1)
        assert_equal("1=a", ports(await instances(await connect(servers), "persistent")))
        await deregister(other, "persistent", 1, ephemeral=False)
        await await_value(client, "persistent", "")

    async def deregistered():
        short_lived = await connect(servers)
        await register(short_lived, "brief", 1)
        await await_value(other, "brief", "1=a")
        await close(short_lived)
        await await_value(other, "brief", "")

    many, all_received, expected_instances = [], [], []

    async def twenty():
        for _ in range(20):
            many.append(await connect(servers))
            all_received.append(RecordingListener("lasting"))
            await many[-1].subscribe(all_received[-1].param)
        for port, one in enumerate(many, 100):
            await register(one, "lasting", port)
            expected_instances.append(f"{port}=a")
        for one in all_received:
            await one.receives(" ".join(expected_instances))

    async def after():
        await eventually(lambda: register(client, "after", 1))
        await await_value(other, "after", "1=a")

    async def receive_after_failure():
        await eventually(lambda: register(client, "lasting", 200, "b"))
        for one in all_received:
            await one.receives(" ".join([*expected_instances, "200=b"]))

    async def nothing_missed():
        # If a client's cached list had ever lost an instance, its subscriber would have been
        # notified.
        for one in all_received:
            while not one.lists.empty():
                assert_equal(True, set(one.lists.get_nowait().split()) >= set(expected_instances))

    await check("register, list, deregister", listed)
    await check("a subscriber is notified of instance changes", receive)
    await check("unsubscribe", unsubscribes)
    await check("batch registration", batch)
    await check("weights", weights)
    await check("disabled instances", disabled)
    await check("groups and namespaces are isolated", isolation)
    await check("a persistent instance survives its client", persistent)
    await check("closing a client removes its instance", deregistered)
    await check("20 subscribers", twenty)
    if len(nodes) > 1:
        print("KILL", flush=True)
        await asyncio.get_running_loop().run_in_executor(None, sys.stdin.readline)
        await check("register with a node killed", after)
        await check("subscribers are notified with a node killed", receive_after_failure)
        await check("no instance is missed with a node killed", nothing_missed)
    # A normal exit would wait for the client's tasks that reconnect to the killed node.
    os._exit(end())


asyncio.run(main(sys.argv[1:]))
