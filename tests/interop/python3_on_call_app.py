"""An application that makes the requests in its arguments. See tests/interop/on_call.rs."""

import asyncio
import os
import sys

import psutil
from python3_rollout_app import apply, interfaces
from v2.nacos import (
    ClientConfigBuilder,
    ConfigParam,
    GRPCConfig,
    ListInstanceParam,
    NacosConfigService,
    NacosException,
    NacosNamingService,
    RegisterInstanceParam,
)


async def main(server: str, namespace: str, *requests: str) -> None:
    builder = ClientConfigBuilder().server_address(server).namespace_id(namespace)
    builder = builder.username(os.environ["CLIENT_USER"]).password(os.environ["CLIENT_PASSWORD"])
    settings = builder.log_level("ERROR").grpc_config(GRPCConfig(grpc_timeout=30_000)).build()
    configs = await NacosConfigService.create_config_service(settings)
    naming = await NacosNamingService.create_naming_service(settings)
    for request in requests:
        action, group, name = request.split("/")
        service = {"service_name": name, "group_name": group}
        try:
            if action == "register":
                instance = RegisterInstanceParam(ip=os.environ["CLIENT_IP"], port=80, **service)
                await naming.register_instance(instance)
            elif action == "subscribe":
                query = ListInstanceParam(subscribe=True, healthy_only=True, **service)
                await naming.list_instances(query)
            else:
                await configs.get_config(ConfigParam(data_id=name, group=group))
                if action == "listen":
                    await configs.add_listener(name, group, apply)
        except NacosException as error:
            print(request, error, flush=True)
    await asyncio.Event().wait()


psutil.net_if_addrs = interfaces
asyncio.run(main(*sys.argv[1:]))
