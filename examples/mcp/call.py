"""Finds the MCP server "calculator" in Quorate, and calls one of its tools."""

import asyncio
import random

from mcp import ClientSession
from mcp.client.streamable_http import streamable_http_client
from v2.nacos import ClientConfigBuilder
from v2.nacos.ai.model.ai_param import GetMcpServerParam
from v2.nacos.ai.nacos_ai_service import NacosAIService


async def find_url(name: str) -> str:
    """Returns the URL of one running replica of the server's latest version."""
    config = ClientConfigBuilder().server_address("127.0.0.1:8848").build()
    registry = await NacosAIService.create_ai_service(config)
    try:
        server = await registry.get_mcp_server(GetMcpServerParam(mcp_name=name))
    finally:
        await registry.shutdown()
    if not server.enabled:
        raise SystemExit(f"{name} is disabled")
    if not server.backendEndpoints:
        raise SystemExit(f"{name} has no endpoints: start server.py")
    endpoint = random.choice(server.backendEndpoints)
    return f"{endpoint.protocol or 'http'}://{endpoint.address}:{endpoint.port}{endpoint.path}"


async def main() -> None:
    url = await find_url("calculator")
    async with streamable_http_client(url) as (reader, writer, _), ClientSession(reader, writer) as session:
        await session.initialize()
        result = await session.call_tool("add", {"a": 2, "b": 3})
    print(f"{url}: add(2, 3) = {result.content[0].text}")


asyncio.run(main())
