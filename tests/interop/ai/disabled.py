"""nacos-sdk-python against a cluster whose AI registry is turned off."""

from support import (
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
)
from v2.nacos.ai.model.ai_param import ReleaseAgentCardParam
from v2.nacos.transport.ability import AbilityKey, AbilityStatus


async def calls_fail_in_the_client() -> None:
    client = await connect(0)
    for ability in [AbilityKey.SERVER_MCP_REGISTRY, AbilityKey.SERVER_AGENT_REGISTRY]:
        assert_same(AbilityStatus.NOT_SUPPORTED, client.grpc_client_proxy.rpc_client.get_connection_ability(ability))
    connection = connection_id(client)
    calls = [
        get_server(client, "weather"),
        release(client, server_spec("weather", "1.0.0")),
        register_endpoint(client, "weather", "1.0.0", 8001),
        get_card(client, "planner"),
        client.release_agent_card(ReleaseAgentCardParam(agent_card=agent_card("planner", "1.0.0"))),
    ]
    assert_same([501] * len(calls), [await error_code(call) for call in calls])
    assert_same(connection, connection_id(client))


async def routes_are_gone() -> None:
    for path in [f"/v3/{api}/ai/{kind}/list" for api in ["admin", "console"] for kind in ["mcp", "a2a"]]:
        assert_same((path, 404), (path, (await http(0, "GET", path)).status_code))


run(calls_fail_in_the_client, routes_are_gone)
