"""An MCP server that registers itself with nacos-mcp-wrapper-python.

Arguments: its name, its transport and, unless that is stdio, its port. It reads the other settings
from the NACOS_MCP_SERVER_* variables, and exits when its standard input closes.
"""

import os
import sys
import threading

from nacos_mcp_wrapper.server.nacos_mcp import NacosMCP

name, transport = sys.argv[1:3]
port = 0 if transport == "stdio" else int(sys.argv[3])
host = os.environ["NACOS_MCP_SERVER_SERVICE_IP"]
server = NacosMCP(name, version="1.0.0", host=host, port=port, log_level="ERROR")


@server.tool()
def add(a: int, b: int) -> int:
    """Adds two integers."""
    return a + b


@server.tool()
def negate(a: int) -> int:
    """Negates an integer."""
    return -a


def exit_with_parent() -> None:
    sys.stdin.read()
    os._exit(0)


if transport != "stdio":
    threading.Thread(target=exit_with_parent, daemon=True).start()
server.run(transport=transport)
