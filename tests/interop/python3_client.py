"""Config cases for nacos-sdk-python 2.0 and later (gRPC).

Arguments: the node addresses. Prints one line per case. Prints KILL to request that a node be
killed, then waits for a line on standard input. With DURATION_SECONDS set, publishes and reads for that
many seconds.
"""

import asyncio
import hashlib
import os
import sys
import time

from cases import GROUP, LOGIN, TIMEOUT_SECONDS, UNICODE, end, assert_equal, report
from v2.nacos import (
    ClientConfigBuilder,
    ConfigParam,
    GRPCConfig,
    NacosConfigService,
    TLSConfig,
)


async def check(name, body):
    try:
        await body()
        report(name)
    except Exception as error:  # report any failure as a result  # noqa: BLE001
        report(name, error)


async def connect(servers, namespace=""):
    builder = ClientConfigBuilder().server_address(servers).namespace_id(namespace)
    builder = builder.username(LOGIN["username"]).password(LOGIN["password"])
    if directory := os.environ.get("TLS_DIR"):
        files = {"ca_file": "ca.pem", "cert_file": "client.pem", "key_file": "client.key"}
        files = {name: f"{directory}/{file}" for name, file in files.items()}
        builder = builder.tls_config(TLSConfig(enabled=True, **files))
    config = builder.log_level("ERROR").grpc_config(GRPCConfig(grpc_timeout=5000)).build()
    # Otherwise a failed read falls back to the local cache file.
    config.disable_use_config_cache = True
    return await NacosConfigService.create_config_service(config)


async def publish(client, key, content):
    return await client.publish_config(ConfigParam(data_id=key, group=GROUP, content=content))


async def get(client, key):
    return await client.get_config(ConfigParam(data_id=key, group=GROUP))


async def await_value(client, key, expected):
    found = None
    for _ in range(100):
        found = await get(client, key)
        if found == expected:
            return
        await asyncio.sleep(0.05)
    assert_equal(expected, found)


async def eventually(action):
    for _ in range(20):
        try:
            if await action():
                return
        except Exception:  # the queried node is down  # noqa: BLE001, S110
            pass
        await asyncio.sleep(0.5)
    raise AssertionError("all attempts failed")


async def main(nodes):
    servers = ",".join(nodes)
    client, other = await connect(servers), await connect(servers)
    received = asyncio.Queue()

    async def receives(expected):
        for _ in range(10):
            if await asyncio.wait_for(received.get(), TIMEOUT_SECONDS) == expected:
                return
        raise AssertionError(f"too many notifications other than {expected}")

    async def publish_get():
        assert_equal(True, await publish(client, "plain", "a=1"))
        await await_value(client, "plain", "a=1")
        await await_value(other, "plain", "a=1")

    async def unicode():
        assert_equal(True, await publish(client, "unicode", UNICODE))
        await await_value(other, "unicode", UNICODE)

    async def large():
        content = "0123456789abcdef" * 65536
        assert_equal(True, await publish(client, "large", content))
        await await_value(other, "large", content)

    async def remove():
        assert_equal(True, await publish(client, "removed", "x"))
        await await_value(client, "removed", "x")
        param = ConfigParam(data_id="removed", group=GROUP)
        assert_equal(True, await client.remove_config(param))
        await await_value(client, "removed", "")
        assert_equal(True, await client.remove_config(param))

    async def namespaces():
        namespaced = await connect(servers, "space-1")
        assert_equal(True, await publish(namespaced, "plain", "inside"))
        await await_value(namespaced, "plain", "inside")
        await await_value(client, "plain", "a=1")

    async def compare_and_set():
        assert_equal(True, await publish(client, "cas", "1"))
        await await_value(client, "cas", "1")

        async def cas(content, md5):
            param = ConfigParam(data_id="cas", group=GROUP, content=content, cas_md5=md5)
            return await client.publish_config(param)

        first = hashlib.md5(b"1").hexdigest()  # the server compares MD5s
        assert_equal(True, await cas("2", first))
        try:
            won = await cas("3", first)
        except Exception:  # this client raises on a mismatch  # noqa: BLE001
            won = False
        assert_equal(False, won)
        await await_value(client, "cas", "2")

    async def listen():
        async def listener(_tenant, _group, _data_id, content):
            await received.put(content)

        await client.add_listener("watched", GROUP, listener)
        assert_equal(True, await publish(other, "watched", "created"))
        await receives("created")
        assert_equal(True, await publish(other, "watched", "changed"))
        await receives("changed")
        assert_equal(True, await other.remove_config(ConfigParam(data_id="watched", group=GROUP)))
        await asyncio.sleep(1)
        assert_equal(True, await publish(other, "watched", "again"))
        await receives("again")

    async def silent():
        assert_equal(True, await publish(other, "watched", "again"))
        await asyncio.sleep(3)
        assert_equal(True, received.empty())

    async def many():
        left = set(range(500))

        async def listener(_tenant, _group, data_id, content):
            if content == "notified":
                left.discard(int(data_id.removeprefix("many-")))

        for number in range(500):
            await client.add_listener(f"many-{number}", GROUP, listener)
        for number in range(500):
            assert_equal(True, await publish(other, f"many-{number}", "notified"))
        for _ in range(20 * TIMEOUT_SECONDS):
            if not left:
                return
            await asyncio.sleep(0.1)
        raise AssertionError(f"{len(left)} listeners were not notified")

    async def after():
        await eventually(lambda: publish(client, "plain", "after"))
        await await_value(client, "plain", "after")

    async def listen_after():
        await eventually(lambda: publish(other, "watched", "after"))
        await receives("after")

    async def run_continuously():
        last = time.monotonic() + float(os.environ["DURATION_SECONDS"])
        iteration = 0
        while time.monotonic() < last:
            iteration += 1
            assert_equal(True, await publish(client, "lasting-python", f"turn {iteration}"))
            await await_value(client, "lasting-python", f"turn {iteration}")
            await asyncio.sleep(1)

    if "DURATION_SECONDS" in os.environ:
        await check("publish and get continuously", run_continuously)
        os._exit(end())
    await check("publish, get", publish_get)
    await check("unicode", unicode)
    await check("1 MiB", large)
    await check("remove", remove)
    await check("namespaces are isolated", namespaces)
    await check("compare and set", compare_and_set)
    await check("a listener is notified of creation, change and removal", listen)
    await check("unchanged content sends no notification", silent)
    await check("500 keys", many)
    if len(nodes) > 1:
        print("KILL", flush=True)
        await asyncio.get_running_loop().run_in_executor(None, sys.stdin.readline)
        await check("publish, get with a node killed", after)
        await check("a listener is notified with a node killed", listen_after)
    # A normal exit would wait for the client's tasks that reconnect to the killed node.
    os._exit(end())


asyncio.run(main(sys.argv[1:]))
