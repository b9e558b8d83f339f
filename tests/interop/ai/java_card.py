"""Reads the A2A 1.0 card and the endpoints that AgentClient.java has registered."""

from support import ENDPOINT_IP, assert_same, await_value, card_urls, connect, get_card, run

NAME = "Java Bot 1"
JSONRPC_URL = f"https://{ENDPOINT_IP}:8001/rpc?tenant=a"
REST_URL = f"http://{ENDPOINT_IP}:8002/rest"


async def python_reads_the_java_card() -> None:
    client = await connect(1)
    await await_value([REST_URL, JSONRPC_URL], lambda: card_urls(client, NAME))
    for version in [None, "1.0.0"]:
        card = await get_card(client, NAME, version)
        assert_same(("1.0.0", "1.0"), (card.version, card.protocol_version))
        assert_same((JSONRPC_URL, "JSONRPC"), (card.url, card.preferred_transport))
        assert_same({JSONRPC_URL: "JSONRPC", REST_URL: "HTTP+JSON"}, {it.url: it.transport for it in card.additional_interfaces})


run(python_reads_the_java_card)
