"""Naming cases for nacos-sdk-python 2.0 and later (gRPC).

Arguments: the node addresses. Prints one line per case. Prints KILL to request that a node be
killed, then waits for a line on standard input.
"""

import asyncio
import os
import sys

from cases import GROUP, LOGIN, SOON, end, same, shown, told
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

IP = "10.0.0.1"
clients = 0


async def check(name, body):
    try:
        await body()
        told(name)
    except Exception as error:  # report any failure as a result  # noqa: BLE001
        told(name, error)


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
    same(True, await client.register_instance(instance(service, port, version, **more)))


async def deregister(client, service, port, ephemeral=True):
    gone = DeregisterInstanceParam(
        service_name=service, group_name=GROUP, ip=IP, port=port, ephemeral=ephemeral
    )
    same(True, await client.deregister_instance(gone))


def ports(instances):
    return shown((one.port, one.metadata["version"]) for one in instances)


async def instances(client, service, group=GROUP, healthy_only=None):
    """Returns the client's cached list. The first call subscribes, and pushes update it."""
    asked = ListInstanceParam(
        service_name=service, group_name=group, subscribe=True, healthy_only=healthy_only
    )
    return await client.list_instances(asked)


async def close(client):
    # Before 3.0, the client awaits a non-awaitable value and raises after the work is done.
    try:
        await client.shutdown()
    except TypeError:
        pass


async def becomes(client, service, expected, **more):
    found = None
    for _ in range(20 * SOON):
        found = ports(await instances(client, service, **more))
        if found == expected:
            return
        await asyncio.sleep(0.05)
    same(expected, found)


async def eventually(action):
    for left in range(20, -1, -1):
        try:
            return await action()
        except Exception:  # the queried node is down
            if left == 0:
                raise
        await asyncio.sleep(0.5)


class Heard:
    def __init__(self, service):
        self.lists = asyncio.Queue()
        self.param = SubscribeServiceParam(
            service_name=service, group_name=GROUP, subscribe_callback=self.take
        )

    async def take(self, found):
        await self.lists.put(ports(found))

    async def hears(self, expected):
        others = []
        while True:
            try:
                found = await asyncio.wait_for(self.lists.get(), SOON)
            except TimeoutError:
                raise AssertionError(f"no notification for {expected}; received {others}") from None
            if found == expected:
                return
            others.append(found)


async def main(nodes):
    servers = ",".join(nodes)
    client, other = await connect(servers), await connect(nodes[-1])
    heard = Heard("heard")

    async def listed():
        await register(client, "plain", 1)
        for node in nodes:
            await becomes(await connect(node), "plain", "1=a")
        names = await other.list_services(ListServiceParam(group_name=GROUP, page_size=100))
        same(True, "plain" in names.services)
        await deregister(client, "plain", 1)
        await becomes(other, "plain", "")

    async def hear():
        await client.subscribe(heard.param)
        await register(other, "heard", 1)
        await heard.hears("1=a")
        third = await connect(servers)
        await register(third, "heard", 2)
        await heard.hears("1=a 2=a")
        await register(other, "heard", 1, "b")
        await heard.hears("1=b 2=a")
        same("1=b 2=a", ports(await instances(client, "heard")))
        await deregister(other, "heard", 1)
        await heard.hears("2=a")
        await deregister(third, "heard", 2)
        await heard.hears("")

    async def unhear():
        await client.unsubscribe(heard.param)
        await register(other, "heard", 3)
        await becomes(other, "heard", "3=a")
        await asyncio.sleep(2)
        same(True, heard.lists.empty())

    async def batch():
        def of(*ports_of):
            listed = [instance("batch", port) for port in ports_of]
            return BatchRegisterInstanceParam(
                service_name="batch", group_name=GROUP, instances=listed
            )

        same(True, await client.batch_register_instances(of(1, 2, 3)))
        await becomes(other, "batch", "1=a 2=a 3=a")
        same(True, await client.batch_deregister_instances(of(2)))
        await becomes(other, "batch", "1=a 3=a")

    async def weights():
        await register(client, "weights", 1, weight=2.5)
        await becomes(other, "weights", "1=a")
        same(2.5, (await instances(other, "weights"))[0].weight)
        await register(client, "weights", 1, "b", weight=0)
        await becomes(other, "weights", "1=b")
        same("", ports(await instances(other, "weights", healthy_only=True)))

    async def disabled():
        await register(client, "disabled", 1, enabled=False)
        await register(client, "enabled", 1)
        await becomes(other, "enabled", "1=a")
        same("", ports(await instances(other, "disabled")))
        await register(client, "disabled", 1, "b")
        await becomes(other, "disabled", "1=b")

    async def apart():
        inside = await connect(servers, "space-1")
        await register(inside, "apart", 1)
        await register(client, "apart", 2)
        await register(client, "apart", 3, group="another")
        await becomes(inside, "apart", "1=a")
        await becomes(other, "apart", "2=a")
        await becomes(other, "apart", "3=a", group="another")

    async def persistent():
        brief = await connect(servers)
        await register(brief, "persistent", 1, ephemeral=False)
        await becomes(other, "persistent", "1=a")
        await close(brief)
        await asyncio.sleep(1)
        same("1=a", ports(await instances(await connect(servers), "persistent")))
        await deregister(other, "persistent", 1, ephemeral=False)
        await becomes(client, "persistent", "")

    async def gone():
        brief = await connect(servers)
        await register(brief, "brief", 1)
        await becomes(other, "brief", "1=a")
        await close(brief)
        await becomes(other, "brief", "")

    many, all_heard, whole = [], [], []

    async def twenty():
        for _ in range(20):
            many.append(await connect(servers))
            all_heard.append(Heard("lasting"))
            await many[-1].subscribe(all_heard[-1].param)
        for port, one in enumerate(many, 100):
            await register(one, "lasting", port)
            whole.append(f"{port}=a")
        for one in all_heard:
            await one.hears(" ".join(whole))

    async def after():
        await eventually(lambda: register(client, "after", 1))
        await becomes(other, "after", "1=a")

    async def hear_after():
        await eventually(lambda: register(client, "lasting", 200, "b"))
        for one in all_heard:
            await one.hears(" ".join([*whole, "200=b"]))

    async def nothing_missed():
        # If a client's cached list had ever lost an instance, its subscriber would have been
        # notified.
        for one in all_heard:
            while not one.lists.empty():
                same(True, set(one.lists.get_nowait().split()) >= set(whole))

    await check("register, list, deregister", listed)
    await check("a subscriber hears of an instance added, changed, removed", hear)
    await check("unsubscribe", unhear)
    await check("batch registration", batch)
    await check("weights", weights)
    await check("disabled instances", disabled)
    await check("groups and namespaces are apart", apart)
    await check("a persistent instance survives its client", persistent)
    await check("the end of a client removes its instance", gone)
    await check("20 subscribers", twenty)
    if len(nodes) > 1:
        print("KILL", flush=True)
        await asyncio.get_running_loop().run_in_executor(None, sys.stdin.readline)
        await check("register with a node killed", after)
        await check("subscribers hear with a node killed", hear_after)
        await check("no instance is missed with a node killed", nothing_missed)
    # A normal exit would wait for the client's tasks that reconnect to the killed node.
    os._exit(end())


asyncio.run(main(sys.argv[1:]))
