"""Follows MCP servers as Higress does: with a config client and a naming client, and no AI request."""

import asyncio
import json
from typing import Any

from cases import TIMEOUT_SECONDS
from support import assert_same, connect, http, register_endpoint, release, run, server_spec, settings
from v2.nacos import ConfigParam, Instance, NacosConfigService, NacosNamingService, SubscribeServiceParam

INDEX_GROUP = "mcp-server-versions"


async def pushed(queue: asyncio.Queue, expected: object) -> None:
    """Waits for a pushed value, skipping earlier ones."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while await queue.get() != expected:
            pass


async def new_latest_version_is_pushed_with_all_parts() -> None:
    application = await connect(0)
    configs = await NacosConfigService.create_config_service(settings(1))
    naming = await NacosNamingService.create_naming_service(settings(1))
    indexes: asyncio.Queue[dict[str, Any]] = asyncio.Queue()

    async def read(data_id: str, group: str) -> dict[str, Any]:
        return json.loads(await configs.get_config(ConfigParam(data_id=data_id, group=group)))

    async def on_index(_tenant: str, _group: str, _data_id: str, content: str) -> None:
        indexes.put_nowait(json.loads(content))

    async def follow(index: dict[str, Any], port: int, releasing: asyncio.Task) -> None:
        """Reads the parts that an index names, without a retry, and waits for a pushed endpoint."""
        version = index["latestPublishedVersion"]
        server = await read(f"{index['id']}-{version}-mcp-server.json", "mcp-server")
        tools = await read(f"{index['id']}-{version}-mcp-tools.json", "mcp-tools")
        assert_same(("mcp-sse", "/mcp"), (index["frontProtocol"], server["remoteServerConfig"]["exportPath"]))
        assert_same(version, tools["tools"][0]["description"])
        ports: asyncio.Queue[list[int]] = asyncio.Queue()

        async def on_instances(instances: list[Instance]) -> None:
            ports.put_nowait([it.port for it in instances])

        service = server["remoteServerConfig"]["serviceRef"]
        await naming.subscribe(
            SubscribeServiceParam(
                service_name=service["serviceName"], group_name=service["groupName"], subscribe_callback=on_instances
            )
        )
        await releasing
        await register_endpoint(application, "routed", version, port)
        await pushed(ports, [port])

    await release(application, server_spec("routed", "1", "mcp-sse"))
    search = {"search": "blur", "dataId": "*mcp-versions.json", "groupName": INDEX_GROUP}
    page = (await http(0, "GET", "/v3/admin/cs/config/list", **search)).json()["data"]
    assert page["pageItems"], page
    for found in page["pageItems"]:
        await configs.add_listener(found["dataId"], INDEX_GROUP, on_index)

    for number in range(2, 7):
        version = str(number)
        releasing = asyncio.create_task(release(application, server_spec("routed", version, "mcp-sse", is_latest=True)))
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while (index := await indexes.get())["latestPublishedVersion"] != version:
                pass
        await follow(index, 8000 + number, releasing)


run(new_latest_version_is_pushed_with_all_parts)
