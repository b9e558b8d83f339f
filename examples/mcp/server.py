"""An MCP server that registers its tools and its address with Quorate when it starts."""

from nacos_mcp_wrapper.server.nacos_mcp import NacosMCP
from nacos_mcp_wrapper.server.nacos_settings import NacosSettings

# SERVICE_IP is the address at which clients reach this process.
settings = NacosSettings(SERVER_ADDR="127.0.0.1:8848", SERVICE_IP="127.0.0.1")
server = NacosMCP("calculator", version="1.0.0", nacos_settings=settings, host="127.0.0.1", port=8000)


@server.tool()
def add(a: int, b: int) -> int:
    """Adds two integers."""
    return a + b


server.run(transport="streamable-http")
