"""Publishes the documents of MCP servers and of an agent as plain configs."""

import json
from pathlib import Path

from support import agent_card, assert_same, connect, error_code, get_server, run, settings
from v2.nacos import ConfigParam, NacosConfigService

FIXTURE = Path(__file__).parents[2] / "fixtures/nacos-3.1/mcp-servers.json"
# The data ID of the agent "Bot 1".
AGENT_ID = "____:Bot_032_049"


def agent_configs() -> list[dict[str, str]]:
    card = agent_card("Bot 1", "1.0.0").model_dump(exclude_none=True) | {"registrationType": "URL"}
    index = {
        "name": "Bot 1",
        "version": "1.0.0",
        "registrationType": "URL",
        "latestPublishedVersion": "1.0.0",
        "versionDetails": [{"version": "1.0.0", "latest": True}],
    }
    return [
        {"group": "agent", "dataId": AGENT_ID, "content": json.dumps(index)},
        {"group": "agent-version", "dataId": f"{AGENT_ID}-1.0.0", "content": json.dumps(card)},
    ]


async def documents_are_published() -> None:
    # A query before the write makes each node build its name index, which must then follow.
    for node in range(3):
        assert_same(404, await error_code(get_server(await connect(node), "files")))
    configs = await NacosConfigService.create_config_service(settings(0))
    for it in json.loads(FIXTURE.read_text())["configs"] + agent_configs():
        param = ConfigParam(data_id=it["dataId"], group=it["group"], content=it["content"], type="json")
        assert await configs.publish_config(param), it["dataId"]


run(documents_are_published)
