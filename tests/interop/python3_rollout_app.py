"""An application that obeys its configs. tests/interop/rollouts/fleet.rs describes the protocol."""

import asyncio
import os
import socket
import sys
from types import SimpleNamespace

import psutil
from v2.nacos import ClientConfigBuilder, ConfigParam, GRPCConfig, NacosConfigService

GROUP = "G"


def interfaces() -> dict[str, list[SimpleNamespace]]:
    """Describes a host with the address CLIENT_IP. The SDK reports its host's first address."""

    class Address(str):
        """An address that the SDK does not skip for being a loopback address."""

        def startswith(self, *_: object) -> bool:
            return False

    address = Address(os.environ["CLIENT_IP"])
    return {"eth0": [SimpleNamespace(family=socket.AF_INET, address=address)]}


async def apply(_tenant: str, _group: str, data_id: str, content: str) -> None:
    print("GOT", data_id, content, flush=True)
    if content == "exit":
        os._exit(1)


async def main(nodes: list[str]) -> None:
    builder = ClientConfigBuilder().server_address(",".join(nodes)).log_level("ERROR")
    settings = builder.grpc_config(GRPCConfig(grpc_timeout=30_000)).build()
    configs = await NacosConfigService.create_config_service(settings)
    for data_id in os.environ["DATA_IDS"].split(","):
        content = await configs.get_config(ConfigParam(data_id=data_id, group=GROUP))
        await apply("", GROUP, data_id, content)
        await configs.add_listener(data_id, GROUP, apply)
    await asyncio.Event().wait()


if __name__ == "__main__":
    psutil.net_if_addrs = interfaces
    asyncio.run(main(sys.argv[1:]))
