"""Checks that every node serves what documents_write.py wrote, in the namespaces in NAMESPACES."""

import os

from support import NODES, assert_same, await_value, card_version, connect, get_server, run, versions


async def documents_are_served() -> None:
    for namespace in os.environ["NAMESPACES"].split(","):
        for node in range(len(NODES)):
            client = await connect(node, namespace)
            await await_value("1.0.0", lambda: card_version(client, "Bot 1"))
            await await_value(["1.0.0", "2.0.0", "3.0.0"], lambda: versions(client, "files"))
            server = await get_server(client, "files")
            assert_same(("2.0.0", namespace), (server.version, server.namespaceId))
            assert_same(["read", "write"], [tool.name for tool in server.toolSpec.tools])


run(documents_are_served)
