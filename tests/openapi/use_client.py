"""Publishes and views a config with the generated client, on a node that enforces access control.

Usage: use_client.py BINARY
"""

import sys

from node import running_node
from quorate_client import AuthenticatedClient, Client, models
from quorate_client.api.access import change_access
from quorate_client.api.changes import apply_changes
from quorate_client.api.configs import view_config

CONTENT = "greeting: 你好\n"


def check(url: str, token: str) -> None:
    without_proxy = {"trust_env": False}
    client = AuthenticatedClient(url, token=token, httpx_args=without_proxy)
    publish = models.Publish(group="G", data_id="app.yaml", content=CONTENT, only=models.Existence.NEW)
    changes = models.Changes(changes=[models.ChangePartPublish(publish=publish)])
    done = apply_changes.sync(client=client, body=changes)
    assert isinstance(done, models.Done), done

    view = view_config.sync(client=client, group="G", data_id="app.yaml", min_revision=done.revision)
    assert isinstance(view, models.ConfigView), view
    assert (view.content, view.revision, view.user) == (CONTENT, done.revision, "nacos"), view

    conflict = apply_changes.sync(client=client, body=changes)
    assert isinstance(conflict, models.Error) and conflict.change == 1, conflict

    denial = view_config.sync(client=Client(url, httpx_args=without_proxy), group="G", data_id="app.yaml")
    assert isinstance(denial, models.ErrorPage) and denial.status == 403, denial

    add_user = models.AccessChangeObject(add_user=models.AccessChangeObjectAddUser(name="nacos"))
    rejection = change_access.sync(client=client, body=add_user)
    assert isinstance(rejection, models.ErrorPage) and "nacos" in rejection.message, rejection
    print(f"the generated client published and viewed revision {done.revision}")


if __name__ == "__main__":
    with running_node(sys.argv[1]) as started:
        check(*started)
