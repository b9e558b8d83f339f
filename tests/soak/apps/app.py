"""The Python application. ../fleet.py describes the protocol."""

import asyncio
import os
import sys

from v2.nacos import (
    ClientConfigBuilder,
    ConfigParam,
    Instance,
    NacosConfigService,
    NacosNamingService,
    RegisterInstanceParam,
    SubscribeServiceParam,
)

GROUP = "DEFAULT_GROUP"


async def execute(configs: NacosConfigService, naming: NacosNamingService, words: list[str]) -> None:
    async def on_config(_namespace: str, _group: str, key: str, content: str | None) -> None:
        print("CONFIG", key, content or "", flush=True)

    async def on_view(instances: list[Instance]) -> None:
        ports = (f"{instance.port}{'' if instance.healthy else '!'}" for instance in instances)
        print("VIEW", words[1], *ports, flush=True)

    match words:
        case ["READ", key]:
            print("VALUE", key, await configs.get_config(ConfigParam(data_id=key, group=GROUP)) or "")
        case ["REGISTER", service, ip, port]:
            await naming.register_instance(RegisterInstanceParam(service_name=service, ip=ip, port=int(port)))
        case ["LISTEN", key]:
            await configs.add_listener(key, GROUP, on_config)
        case ["SUBSCRIBE", service]:
            await naming.subscribe(SubscribeServiceParam(service_name=service, subscribe_callback=on_view))
        case _:
            sys.exit(f"unknown command {words}")


async def keep_listening(configs: NacosConfigService) -> None:
    """Restarts the SDK's listener task when the SDK cancels it by accident.

    After an outage, version 3.2.0 runs two reconnects at once. The second closes the connection of
    the first, and a request in flight on it raises a `CancelledError` that ends the task for good.
    """
    proxy = configs.grpc_client_proxy
    while True:
        await asyncio.wait([proxy.listen_task])
        if not proxy.listen_task.cancelled():
            return
        print("WORKAROUND restarted the listener task that the SDK canceled", flush=True)
        proxy.listen_task = asyncio.create_task(proxy._execute_config_listen_task())


async def main(servers: str, user: str, password: str) -> None:
    builder = ClientConfigBuilder().server_address(servers).username(user).password(password)
    settings = builder.cache_dir(os.path.abspath("cache")).log_dir(os.path.abspath("log")).build()
    # Otherwise the SDK would hide an empty list from the test.
    settings.set_update_cache_when_empty(True)
    configs = await NacosConfigService.create_config_service(settings)
    naming = await NacosNamingService.create_naming_service(settings)
    supervisor = asyncio.create_task(keep_listening(configs))
    while line := (await asyncio.to_thread(sys.stdin.readline)).strip():
        try:
            await execute(configs, naming, line.split())
            print("DONE", line, flush=True)
        except Exception as error:  # The SDK also raises the errors of its HTTP and gRPC libraries.
            print(f"{error!r}\nFAILED", line, flush=True)
    supervisor.cancel()


asyncio.run(main(*sys.argv[1:]))
