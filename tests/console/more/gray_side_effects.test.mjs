// A promotion, a restore and a revert say what happens to a gray release, and restart none unless the user asks for it.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { button, confirm } from "../config_pages.mjs";
import { createNamespace, createUser, postAs, postJson } from "../management.mjs";
import { until } from "../server.mjs";
import { startFixture } from "../user_actions.mjs";

const RESTART = "Also restart the gray releases: beta";

let world;
let server;
before(async () => {
  world = await startFixture(1, ["--rollout-check-interval", "250ms"]);
  server = world.server;
});
after(() => world?.end());

const publish = (namespaceId, id, content) => server.publish(id, content, { namespaceId, type: "yaml" });
/** Returns the content that a client at the gray release's address gets. */
const served = (tenant, dataId) =>
  server.request("GET", "/nacos/v1/cs/configs", { tenant, dataId, group: "DEFAULT_GROUP" });
const removal = (namespace, dataId) => ({ remove: { namespace, group: "DEFAULT_GROUP", dataId } });

async function publishWithGray(namespaceId, dataId) {
  await publish(namespaceId, dataId, "a: regular\n");
  const gray = { namespaceId, dataId, groupName: "DEFAULT_GROUP", content: "a: gray\n" };
  await server.request("POST", "/v3/console/cs/config", gray, { betaIps: "127.0.0.1" });
}

async function openRestore(namespace, id) {
  const opened = await world.enter(`/console/changes?ns=${namespace}&q=${id}`);
  await button(opened.page, "Restore").click();
  const dialog = opened.page.getByRole("dialog");
  await dialog.getByText("a: regular").waitFor();
  return { ...opened, dialog };
}

for (const [restarts, expected] of [
  [false, "a: regular\n"],
  [true, "a: gray\n"],
]) {
  test(`a restore ${restarts ? "restarts a gray release on request" : "leaves a gray release stopped"}`, async () => {
    const id = `restored-${restarts}.yaml`;
    await publishWithGray("public", id);
    await postJson(server, "/quorate/v1/changes", { changes: [removal("public", id)] });
    const { dialog, close } = await openRestore("public", id);
    assert.equal(await dialog.getByLabel(RESTART).isChecked(), false);
    if (restarts) await dialog.getByLabel(RESTART).check();
    await confirm(dialog, "Restore");
    assert.equal(await served("public", id), expected);
    await close();
  });
}

test("a restore that reverts a rollout leaves a gray release stopped", async () => {
  await createNamespace(server, "guarded");
  await createUser(server, "reviewer", { "*:*:config/*": "vr" });
  await publishWithGray("guarded", "app.yaml");
  const policy = JSON.stringify({ rules: [{ group: "DEFAULT_GROUP", approvals: 1 }] });
  await server.publish("policy.json", policy, { namespaceId: "guarded", groupName: "QUORATE", type: "json" });
  const { id } = await postJson(server, "/quorate/v1/rollouts", { changes: [removal("guarded", "app.yaml")] });
  await postAs(server, "reviewer", `/quorate/v1/rollouts/${id}/approve`, {});
  await until("the deletion", async () => (await world.live("app.yaml", { namespaceId: "guarded" })) === null);
  const { dialog, close } = await openRestore("guarded", "app.yaml");
  await dialog.getByRole("link", { name: "View rollout" }).waitFor();
  await dialog.getByLabel(RESTART).waitFor();
  await confirm(dialog, "Restore");
  assert.equal(await served("guarded", "app.yaml"), "a: regular\n");
  await close();
});

/** Completes a rollout with the changes, and opens the confirmation of its revert. */
async function openRevert(namespace, request, approver) {
  const { id } = await postJson(server, "/quorate/v1/rollouts", request);
  const read = async () => JSON.parse(await server.request("GET", `/quorate/v1/rollouts/${id}`));
  if (approver) await postAs(server, approver, `/quorate/v1/rollouts/${id}/approve`, {});
  if (request.strategy) await until("the promotion", () => postJson(server, `/quorate/v1/rollouts/${id}/promote`, {}));
  await until("the completion", async () => (await read()).state === "completed");
  const opened = await world.enter(`/console/rollout?ns=${namespace}&rollout=${id}`);
  await button(opened.page, "Revert").click();
  return { ...opened, dialog: opened.page.getByRole("dialog"), read };
}

for (const [namespace, isProtected, restarts] of [
  ["open-stopped", false, false],
  ["open-restarted", false, true],
  ["protected-stopped", true, false],
]) {
  test(`a rollout's revert restarts a gray release only on request (${namespace})`, async () => {
    await createNamespace(server, namespace);
    await publishWithGray(namespace, "app.yaml");
    if (isProtected) {
      await createUser(server, "approver", { "*:*:config/*": "vr" });
      const policy = JSON.stringify({ rules: [{ group: "DEFAULT_GROUP", approvals: 1 }] });
      await server.publish("policy.json", policy, { namespaceId: namespace, groupName: "QUORATE", type: "json" });
    }
    const changes = [removal(namespace, "app.yaml")];
    const { dialog, read, close } = await openRevert(namespace, { changes }, isProtected && "approver");
    assert.equal(await dialog.getByLabel(RESTART).isChecked(), false);
    if (restarts) await dialog.getByLabel(RESTART).check();
    await confirm(dialog, "Revert");
    assert.equal(await served(namespace, "app.yaml"), restarts ? "a: gray\n" : "a: regular\n");
    assert.notEqual((await read()).reverted, null);
    await close();
  });
}

test("the revert of a staged rollout removes the created config and leaves a gray release stopped", async () => {
  const namespace = "staged";
  await createNamespace(server, namespace);
  await publishWithGray(namespace, "app.yaml");
  await publish(namespace, "updated.yaml", "a: 1\n");
  const write = (dataId) => ({ publish: { namespace, group: "DEFAULT_GROUP", dataId, content: "a: 2\n" } });
  const changes = [removal(namespace, "app.yaml"), write("updated.yaml"), write("created.yaml")];
  const strategy = { steps: [{ count: 1, bake: "1h" }, { percent: 100, bake: "1h" }] };
  const { dialog, close } = await openRevert(namespace, { changes, strategy });
  await dialog.getByLabel("Also restart the gray releases: app.yaml (beta)").waitFor();
  await confirm(dialog, "Revert");
  assert.equal(await served(namespace, "app.yaml"), "a: regular\n");
  assert.equal(await world.live("created.yaml", { namespaceId: namespace }), null);
  await close();
});

test("a restore without a gray release mentions none", async () => {
  await publish("public", "plain.yaml", "a: regular\n");
  await postJson(server, "/quorate/v1/changes", { changes: [removal("public", "plain.yaml")] });
  const { dialog, close } = await openRestore("public", "plain.yaml");
  assert.doesNotMatch(await dialog.innerText(), /gray/i);
  await close();
});

test("a promotion mentions a gray release of its target, and not one of its source", async () => {
  for (const id of ["staging", "prod"]) await createNamespace(server, id);
  await publishWithGray("prod", "target.yaml");
  await publish("staging", "target.yaml", "a: other\n");
  await publishWithGray("staging", "source.yaml");
  await publish("prod", "source.yaml", "a: other\n");
  const { page, close } = await world.enter("/console/compare?ns=staging&with=prod");
  const dialog = page.getByRole("dialog");
  for (const [name, notices] of Object.entries({ "target.yaml": 1, "source.yaml": 0 })) {
    await button(page.getByRole("row", { name }), "Promote keys…").click();
    await dialog.getByRole("checkbox", { name: "a", exact: true }).check();
    await button(dialog, "Promote").click({ trial: true });
    assert.equal(await dialog.getByText("Clients of an active gray release keep their gray version.").count(), notices);
    await confirm(dialog, "Promote");
  }
  assert.equal(await served("prod", "target.yaml"), "a: gray\n");
  await close();
});
