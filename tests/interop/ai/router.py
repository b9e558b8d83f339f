"""The registry client of nacos-mcp-router, against a cluster that enforces authorization."""

import sys
from unittest.mock import MagicMock

from mcp import Tool
from support import (
    ADMIN,
    ENDPOINT_IP,
    NODES,
    Login,
    assert_same,
    await_value,
    backend_ports,
    connect,
    direct_endpoint,
    get_server,
    register_endpoint,
    release,
    run,
    server_spec,
)
from v2.nacos.ai.model.mcp.mcp import McpTool, McpToolSpecification

# The package imports its vector database, which NacosHttpClient does not use.
for module in ["chromadb", "chromadb.api", "chromadb.api.types", "chromadb.config"]:
    sys.modules[module] = MagicMock()
from nacos_mcp_router.nacos_http_client import NacosHttpClient  # noqa: E402

PORTS = {"fixed": 8001, "live": 8002}


def router(login: Login) -> NacosHttpClient:
    credentials = {"userName": login[0], "password": login[1], "ak": "", "sk": ""}
    return NacosHttpClient({"nacosAddr": NODES[0], "namespaceId": "", **credentials})


async def router_lists_local_and_remote_servers() -> None:
    client = await connect(0)
    local = server_spec("local", "1.0.0")
    # The router requires the keys of absent fields, so this tool has only a name.
    await release(client, local, McpToolSpecification(tools=[McpTool(name="bare")]))
    await release(client, server_spec("fixed", "1.0.0", "mcp-sse"), endpoint=direct_endpoint(PORTS["fixed"]))
    await release(client, server_spec("live", "1.0.0", "mcp-streamable"))
    await register_endpoint(client, "live", "1.0.0", PORTS["live"])
    for name, port in PORTS.items():
        await await_value([port], lambda: backend_ports(client, name))

    servers = {it.name: it.agentConfig["mcpServers"][it.name] for it in await router(ADMIN).get_mcp_servers()}
    assert_same(["fixed", "live", "local"], sorted(servers))
    assert_same(local.localServerConfig["mcpServers"]["local"], servers["local"])
    for name, port in PORTS.items():
        assert_same(f"http://{ENDPOINT_IP}:{port}/mcp", servers[name]["url"])


async def router_with_wrong_password_lists_nothing() -> None:
    assert_same([], await router((ADMIN[0], "wrong")).get_mcp_servers())


async def router_writes_tools_back() -> None:
    client, admin = await connect(0), router(ADMIN)
    tool = Tool(name="discovered", description="Found at run time", inputSchema={"type": "object"})
    for name in ["fixed", "live", "local"]:
        assert await admin.update_mcp_tools(name, [tool], "1.0.0", (await get_server(client, name)).id), name
        assert_same(["discovered"], [it.name for it in (await get_server(client, name)).toolSpec.tools])
    for name, port in PORTS.items():
        assert_same([port], await backend_ports(client, name))
    assert_same(3, len(await admin.get_mcp_servers()))


async def disabled_server_is_not_offered() -> None:
    client = await connect(0)
    await release(client, server_spec("retired", "1.0.0").model_copy(update={"enabled": False}))
    assert_same(["fixed", "live", "local"], sorted(it.name for it in await router(ADMIN).get_mcp_servers()))


run(
    router_lists_local_and_remote_servers,
    router_with_wrong_password_lists_nothing,
    router_writes_tools_back,
    disabled_server_is_not_offered,
)
