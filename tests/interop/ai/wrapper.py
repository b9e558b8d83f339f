"""Applications built with nacos-mcp-wrapper-python, discovered and called by a real MCP client."""

import asyncio
import os
import socket
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from maintainer.ai.nacos_ai_maintainer_service import NacosAIMaintainerService
from mcp import ClientSession, StdioServerParameters
from mcp.client.sse import sse_client
from mcp.client.stdio import stdio_client
from mcp.client.streamable_http import streamable_http_client
from support import NODES, assert_same, await_value, backend_ports, connect, get_server, latest_version, run, settings
from v2.nacos.ai.model.mcp.mcp import McpEndpointSpec, McpToolMeta
from v2.nacos.ai.nacos_ai_service import NacosAIService

APP = str(Path(__file__).with_name("wrapper_app.py"))
# Only this test uses its cluster's loopback address, so a port that is free there stays free.
HOST = NODES[0].rpartition(":")[0]
ENVIRONMENT = {**os.environ, "NACOS_MCP_SERVER_SERVER_ADDR": NODES[0], "NACOS_MCP_SERVER_SERVICE_IP": HOST}
TOOLS = {"add": "Adds two integers.", "negate": "Negates an integer."}


async def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


@asynccontextmanager
async def application(client: NacosAIService, name: str, transport: str) -> AsyncIterator[None]:
    """Runs an application on a new port. It must be the only endpoint, and disappear when killed."""
    with socket.create_server((HOST, 0)) as listener:
        port = listener.getsockname()[1]
    arguments = [APP, name, transport, str(port)]
    process = await asyncio.create_subprocess_exec(sys.executable, *arguments, env=ENVIRONMENT, stdin=asyncio.subprocess.PIPE)
    try:
        await await_value([port], lambda: backend_ports(client, name))
        # The wrapper registers before it listens.
        await await_value(True, lambda: is_listening(port))
        yield
    finally:
        process.kill()
        await process.wait()
    await await_value([], lambda: backend_ports(client, name))


@asynccontextmanager
async def discover(client: NacosAIService, name: str) -> AsyncIterator[ClientSession]:
    """Opens an MCP session, using only what the registry returns."""
    server = await get_server(client, name)
    [endpoint] = server.backendEndpoints
    transport = {"mcp-sse": sse_client, "mcp-streamable": streamable_http_client}[server.frontProtocol]
    async with transport(f"http://{endpoint.address}:{endpoint.port}{endpoint.path}") as streams:
        async with ClientSession(streams[0], streams[1]) as session:
            await session.initialize()
            yield session


async def offered_tools(session: ClientSession) -> dict[str, str | None]:
    return {tool.name: tool.description for tool in (await session.list_tools()).tools}


async def assert_adds(session: ClientSession) -> None:
    assert_same("5", (await session.call_tool("add", {"a": 2, "b": 3})).content[0].text)


async def streamable_server_is_called_edited_and_restarted() -> None:
    client, admin = await connect(1), await NacosAIMaintainerService.create_ai_service(settings(1))
    edited = {"add": "Edited in the registry."}
    async with application(client, "calculator", "streamable-http"), discover(client, "calculator") as session:
        await assert_adds(session)
        assert_same(TOOLS, await offered_tools(session))
        server = await admin.get_mcp_server_detail("", "calculator", "1.0.0")
        assert_same(TOOLS, {tool.name: tool.description for tool in server.toolSpec.tools})
        server.toolSpec.tools[0].description = edited["add"]
        server.toolSpec.toolsMeta = {"negate": McpToolMeta(enabled=False)}
        reference = McpEndpointSpec(type="REF", data=server.remoteServerConfig.serviceRef.model_dump(exclude_none=True))
        assert await admin.update_mcp_server("", "calculator", True, server, server.toolSpec, reference)
        await await_value(edited, lambda: offered_tools(session), seconds=15)

    async with application(client, "calculator", "streamable-http"), discover(client, "calculator") as session:
        await assert_adds(session)
        assert_same(edited, await offered_tools(session))


async def sse_server_is_called() -> None:
    client = await connect(2)
    async with application(client, "events", "sse"), discover(client, "events") as session:
        await assert_adds(session)


async def stdio_server_registers_its_tools() -> None:
    client = await connect(2)
    command = StdioServerParameters(command=sys.executable, args=[APP, "piped", "stdio"], env=ENVIRONMENT)
    async with stdio_client(command) as streams, ClientSession(*streams) as session:
        await session.initialize()
        await assert_adds(session)
    await await_value("1.0.0", lambda: latest_version(client, "piped"))
    server = await get_server(client, "piped")
    assert_same(("stdio", TOOLS), (server.protocol, {tool.name: tool.description for tool in server.toolSpec.tools}))


run(streamable_server_is_called_edited_and_restarted, sse_server_is_called, stdio_server_registers_its_tools)
