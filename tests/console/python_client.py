"""An application with nacos-sdk-python, which listens to a config and subscribes to a service.

Argument: a JSON object with the options. Prints "ready", and runs until standard input closes.
"""

import asyncio
import json
import sys

from v2.nacos import (
    ClientConfig,
    ConfigParam,
    GRPCConfig,
    NacosConfigService,
    NacosNamingService,
    SubscribeServiceParam,
)
from v2.nacos.utils.net_util import NetUtils

GROUP = "DEFAULT_GROUP"
OPTIONS = json.loads(sys.argv[1])
# The SDK would report the address of a network interface, which all processes of a test share.
NetUtils.get_local_ip = staticmethod(lambda: OPTIONS["ip"])


def settings(application):
    config = ClientConfig(
        server_addresses=f"127.0.0.1:{OPTIONS['httpPort']}",
        username=OPTIONS["username"],
        password=OPTIONS["password"],
        app_name=application,
        log_dir="logs",
    )
    config.cache_dir = "cache"
    config.grpc_config = GRPCConfig(port_offset=OPTIONS["grpcPort"] - OPTIONS["httpPort"])
    return config


async def ignore(*_):
    pass


async def main():
    if data_id := OPTIONS.get("dataId"):
        config = await NacosConfigService.create_config_service(settings(OPTIONS["name"]))
        await config.get_config(ConfigParam(data_id=data_id, group=GROUP))
        if OPTIONS.get("listens", True):
            await config.add_listener(data_id, GROUP, ignore)
    if service := OPTIONS.get("service"):
        name = OPTIONS.get("namingName", OPTIONS["name"])
        naming = await NacosNamingService.create_naming_service(settings(name))
        await naming.subscribe(
            SubscribeServiceParam(service_name=service, group_name=GROUP, subscribe_callback=ignore)
        )
    print("ready", flush=True)
    await asyncio.to_thread(sys.stdin.read)


asyncio.run(main())
