"""Concurrent releases on three nodes, with and without a leader failure."""

import asyncio
import itertools

from maintainer.ai.nacos_ai_maintainer_service import NacosAIMaintainerService
from support import (
    NODES,
    agent_card,
    assert_same,
    await_value,
    connect,
    get_card,
    get_server,
    latest_version,
    release,
    request_action,
    run,
    server_spec,
    settings,
    tool_spec,
    versions,
)
from v2.nacos import NacosException
from v2.nacos.ai.model.ai_param import ReleaseAgentCardParam
from v2.nacos.ai.nacos_ai_service import NacosAIService

# The number of releases that must succeed before the leader is killed, and again after it.
RELEASES_PER_PHASE = 15


async def connect_to_all() -> list[NacosAIService]:
    return [await connect(node) for node in range(len(NODES))]


async def first_releases_have_one_winner() -> None:
    clients = await connect_to_all()
    for number in range(10):
        name = f"first-{number}"
        attempts = [release(it, server_spec(name, "1.0.0"), tool_spec(str(node))) for node, it in enumerate(clients)]
        results = await asyncio.gather(*attempts, return_exceptions=True)
        assert_same([409, 409], [it.error_code for it in results if not isinstance(it, str)])
        [winner] = [node for node, it in enumerate(results) if isinstance(it, str)]
        for client in clients:
            await await_value("1.0.0", lambda: latest_version(client, name))
            server = await get_server(client, name)
            assert_same((results[winner], str(winner)), (server.id, server.toolSpec.tools[0].description))
    admin = await NacosAIMaintainerService.create_ai_service(settings(0))
    assert_same(10, (await admin.search_mcp_server("", "first-", 1, 100))[0])


async def concurrent_versions_are_all_kept() -> None:
    clients = await connect_to_all()
    planned = [(client, f"{node}.{number}") for node, client in enumerate(clients) for number in range(5)]
    ids = await asyncio.gather(*(release(client, server_spec("busy", version)) for client, version in planned))
    assert_same(1, len(set(ids)))
    cards = [(client, ReleaseAgentCardParam(agent_card=agent_card("busy", version))) for client, version in planned]
    await asyncio.gather(*(client.release_agent_card(card) for client, card in cards))

    expected = sorted(version for _, version in planned)
    admin = await NacosAIMaintainerService.create_ai_service(settings(0))

    async def agent_versions() -> list[str]:
        return sorted(it.version for it in await admin.list_all_version_of_agent("busy", ""))

    await await_value(expected, lambda: versions(clients[0], "busy"))
    await await_value(expected, agent_versions)
    for version in expected:
        assert_same(version, (await get_server(clients[0], "busy", version)).toolSpec.tools[0].description)
        assert_same(version, (await get_card(clients[0], "busy", version)).version)


async def release_through_leader_failure(name: str) -> list[str]:
    """Releases and reads on every node while the leader is killed. Returns the acknowledged versions."""
    clients = await connect_to_all()
    await release(clients[0], server_spec(name, "0"))
    for client in clients:
        await await_value("0", lambda: latest_version(client, name))
    acknowledged, numbers, is_done = ["0"], itertools.count(1), False

    async def keep_releasing(client: NacosAIService) -> None:
        while not is_done:
            version = str(next(numbers))
            try:
                await release(client, server_spec(name, version, is_latest=True))
                acknowledged.append(version)
                server = await get_server(client, name)
                assert_same(server.version, server.toolSpec.tools[0].description)
            except NacosException as error:
                assert error.error_code != 404, error
                await asyncio.sleep(0.1)

    async def await_more_releases() -> None:
        target = len(acknowledged) + RELEASES_PER_PHASE

        async def is_reached() -> bool:
            return len(acknowledged) >= target

        await await_value(True, is_reached)

    async with asyncio.TaskGroup() as group:
        for client in clients:
            group.create_task(keep_releasing(client))
        await await_more_releases()
        await request_action("KILL LEADER")
        await await_more_releases()
        is_done = True
    for client in clients:
        await client.shutdown()
    return acknowledged


async def leader_failure_leaves_no_partial_version() -> None:
    for name in ["failover-1", "failover-2", "failover-3"]:
        acknowledged = await release_through_leader_failure(name)
        await request_action("START")
        for client in await connect_to_all():
            indexed = await versions(client, name)
            assert_same(set(), set(acknowledged) - set(indexed))
            for version in indexed:
                assert_same(version, (await get_server(client, name, version)).toolSpec.tools[0].description)
            await client.shutdown()


run(first_releases_have_one_winner, concurrent_versions_are_all_kept, leader_failure_leaves_no_partial_version)
