"""The admin routes through nacos-maintainer-sdk-python."""

from maintainer.ai.nacos_ai_maintainer_service import NacosAIMaintainerService
from support import (
    MCP_PATH,
    agent_card,
    assert_same,
    await_value,
    backend_ports,
    connect,
    direct_endpoint,
    error_code,
    http,
    run,
    server_spec,
    settings,
    tool_spec,
    versions,
)


async def maintainer() -> NacosAIMaintainerService:
    return await NacosAIMaintainerService.create_ai_service(settings(0))


async def servers_are_created_paged_searched_and_deleted() -> None:
    admin = await maintainer()
    names = [f"paged-{number}" for number in range(5)]
    for name in [*names, "unrelated"]:
        assert await admin.create_mcp_server("", name, server_spec(name, "1.0.0"), tool_spec("first"), None)
    repeated = admin.create_mcp_server("", "unrelated", server_spec("unrelated", "2.0.0"), None, None)
    assert_same(409, await error_code(repeated))

    pages = [await admin.search_mcp_server("", "aged", number, 2) for number in (1, 2, 3)]
    assert_same([(5, 1, 3), (5, 2, 3), (5, 3, 3)], [page[:3] for page in pages])
    assert_same(names, sorted(server.name for page in pages for server in page[3]))
    assert_same(0, (await admin.list_mcp_servers("", "aged", 1, 10))[0])
    [listed] = (await admin.list_mcp_servers("", "paged-3", 1, 10))[3]
    assert_same(("paged-3", "1.0.0"), (listed.name, listed.versionDetail.version))

    assert await admin.delete_mcp_server("", "paged-3")
    assert_same(404, await error_code(admin.get_mcp_server_detail("", "paged-3", "")))
    assert_same(5, (await admin.list_mcp_servers("", "", 1, 10))[0])


async def update_replaces_tools_and_direct_endpoint() -> None:
    admin, reader = await maintainer(), await connect(1)
    spec = server_spec("updated", "1.0.0", "mcp-sse")
    assert await admin.create_mcp_server("", "updated", spec, tool_spec("first"), direct_endpoint(8001))
    await await_value([8001], lambda: backend_ports(reader, "updated"))
    assert await admin.update_mcp_server("", "updated", True, spec, tool_spec("second"), direct_endpoint(8002))
    detail = await admin.get_mcp_server_detail("", "updated", "1.0.0")
    assert_same("second", detail.toolSpec.tools[0].description)
    assert_same([8002], [it.port for it in detail.backendEndpoints])


async def recreated_server_has_no_old_endpoint() -> None:
    admin = await maintainer()
    spec = server_spec("recreated", "1.0.0", "mcp-sse")
    assert await admin.create_mcp_server("", "recreated", spec, None, direct_endpoint(8001))
    assert await admin.delete_mcp_server("", "recreated")
    assert await admin.create_mcp_server("", "recreated", spec, None, direct_endpoint(8002))
    detail = await admin.get_mcp_server_detail("", "recreated", "")
    assert_same([8002], [it.port for it in detail.backendEndpoints])


async def deleting_a_version_keeps_the_others() -> None:
    admin, reader = await maintainer(), await connect(2)
    assert await admin.create_mcp_server("", "pruned", server_spec("pruned", "1.0.0"), tool_spec("1.0.0"), None)
    for version in ["2.0.0", "3.0.0"]:
        assert await admin.update_mcp_server("", "pruned", True, server_spec("pruned", version), tool_spec(version), None)
    # The SDK can delete only a whole server.
    assert_same(200, (await http(0, "DELETE", MCP_PATH, mcpName="pruned", version="3.0.0")).status_code)
    await await_value(["1.0.0", "2.0.0"], lambda: versions(reader, "pruned"))
    latest = await admin.get_mcp_server_detail("", "pruned", "")
    assert_same(("2.0.0", "2.0.0"), (latest.version, latest.toolSpec.tools[0].description))
    for version, status in [("1.0.0", 200), ("2.0.0", 200), ("3.0.0", 404)]:
        for group in ["mcp-server", "mcp-tools"]:
            read = await http(0, "GET", "/v1/cs/configs", dataId=f"{latest.id}-{version}-{group}.json", group=group)
            assert_same((group, version, status), (group, version, read.status_code))


async def agents_are_registered_listed_and_deleted() -> None:
    admin, name = await maintainer(), "Travel Bot 2"
    assert await admin.register_agent(agent_card(name, "1.0.0"), "", "URL")
    assert await admin.register_agent(agent_card("unrelated", "1.0.0"), "", "URL")
    assert_same(409, await error_code(admin.register_agent(agent_card(name, "2.0.0"), "", "URL")))
    assert await admin.update_agent_card(agent_card(name, "2.0.0"), "", True, "URL")
    assert await admin.update_agent_card(agent_card(name, "3.0.0"), "", False, "URL")
    card = await admin.get_agent_card(name, "", "", "")
    assert_same(("2.0.0", True, agent_card(name, "2.0.0").skills), (card.version, card.latest_version, card.skills))
    [found] = (await admin.search_agent_cards_by_name("", "Bot 2", 1, 10))[3]
    assert_same((name, "2.0.0"), (found.name, found.latest_published_version))
    assert_same(0, (await admin.list_agent_cards_by_name("", "Bot 2", 1, 10))[0])

    assert await admin.delete_agent(name, "", "2.0.0")
    assert_same(["1.0.0", "3.0.0"], [it.version for it in await admin.list_all_version_of_agent(name, "")])
    assert await admin.delete_agent(name, "", "")
    assert_same(404, await error_code(admin.get_agent_card(name, "", "", "")))


run(
    servers_are_created_paged_searched_and_deleted,
    update_replaces_tools_and_direct_endpoint,
    recreated_server_has_no_old_endpoint,
    deleting_a_version_keeps_the_others,
    agents_are_registered_listed_and_deleted,
)
