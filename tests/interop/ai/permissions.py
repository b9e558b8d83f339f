"""A user whose only permission is `r` on `ai/weather`. READER_PASSWORD has its password."""

import os

from maintainer.ai.nacos_ai_maintainer_service import NacosAIMaintainerService
from support import (
    ENDPOINT_IP,
    MCP_PATH,
    agent_card,
    assert_same,
    connect,
    connection_id,
    error_code,
    get_card,
    get_server,
    http,
    register_endpoint,
    release,
    run,
    server_spec,
    settings,
    versions,
)
from v2.nacos.ai.model.ai_param import RegisterAgentEndpointParam, ReleaseAgentCardParam

READER = ("reader", os.environ["READER_PASSWORD"])
IDS: dict[str, str] = {}


async def administrator_releases_two_names() -> None:
    admin = await connect(1)
    for name in ["weather", "weather-private"]:
        IDS[name] = await release(admin, server_spec(name, "1.0.0", "mcp-sse"))
        await admin.release_agent_card(ReleaseAgentCardParam(agent_card=agent_card(name, "1.0.0")))


async def reader_queries_only_its_name() -> None:
    reader = await connect(1, login=READER)
    assert_same("forecast", (await get_server(reader, "weather")).toolSpec.tools[0].name)
    assert_same("weather", (await get_card(reader, "weather")).name)
    assert_same(403, await error_code(get_server(reader, "weather-private")))
    assert_same(403, await error_code(get_card(reader, "weather-private")))


async def reader_gets_only_its_server_by_id() -> None:
    allowed = await http(1, "GET", MCP_PATH, READER, mcpId=IDS["weather"])
    assert_same("weather", allowed.json()["data"]["name"])
    # The ID takes precedence, so a permitted name next to it must not help.
    for params in [{}, {"mcpName": "weather"}]:
        denied = await http(1, "GET", MCP_PATH, READER, mcpId=IDS["weather-private"], **params)
        assert (denied.status_code, "weather-private" in denied.text) == (403, False), denied.text


async def reader_lists_only_its_name() -> None:
    reader = await NacosAIMaintainerService.create_ai_service(settings(1, login=READER))
    for search in [reader.search_mcp_server, reader.search_agent_cards_by_name]:
        total, _, _, items = await search("", "weather", 1, 10)
        assert_same((1, ["weather"]), (total, [it.name for it in items]))


async def reader_cannot_write() -> None:
    reader = await connect(1, login=READER)
    admin_api = await NacosAIMaintainerService.create_ai_service(settings(1, login=READER))
    connection = connection_id(reader)
    spec, card = server_spec("weather", "2.0.0"), agent_card("weather", "2.0.0")
    endpoint = RegisterAgentEndpointParam(agent_name="weather", version="1.0.0", address=ENDPOINT_IP, port=8001)
    writes = [
        release(reader, spec),
        register_endpoint(reader, "weather", "1.0.0", 8001),
        reader.release_agent_card(ReleaseAgentCardParam(agent_card=card, set_as_latest=True)),
        reader.register_agent_endpoint(endpoint),
        admin_api.update_mcp_server("", "weather", True, spec, None, None),
        admin_api.delete_mcp_server("", "weather"),
        admin_api.update_agent_card(card, "", True, "URL"),
        admin_api.delete_agent("weather", "", ""),
    ]
    assert_same([403] * len(writes), [await error_code(write) for write in writes])
    assert_same(connection, connection_id(reader))
    assert_same(["1.0.0"], await versions(reader, "weather"))
    assert_same("1.0.0", (await get_card(reader, "weather")).version)


run(
    administrator_releases_two_names,
    reader_queries_only_its_name,
    reader_gets_only_its_server_by_id,
    reader_lists_only_its_name,
    reader_cannot_write,
)
