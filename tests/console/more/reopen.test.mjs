// A rejected request and an earlier version can be edited as a draft.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { configUrl, confirm, reviewEdit } from "../config_pages.mjs";
import { auditRecords, button, createNamespace, createUser, enterAs, field, postAs, postJson } from "../management.mjs";
import { until } from "../server.mjs";
import { editor, review, startFixture } from "../user_actions.mjs";

let world;
let server;
before(async () => {
  world = await startFixture();
  server = world.server;
  await createUser(server, "author", { "*:*:config/*": "rw" });
  await createUser(server, "blind", { "*:*:config/*": "mw" });
});
after(() => world?.end());

const BASE = "pool: 1\nname: a\npassword: first-secret\n";
const publishRules = (namespaceId, id, rules) =>
  server.publish(id, JSON.stringify(rules), { namespaceId, groupName: "QUORATE", type: "json" });
const reveals = async (namespace) =>
  (await auditRecords(server, "config reveal")).filter((it) => it.resource.includes(namespace));

async function prepare(namespaceId, isMasked) {
  await createNamespace(server, namespaceId);
  await server.publish("app.yaml", BASE, { namespaceId, type: "yaml", desc: "first" });
  if (isMasked) await publishRules(namespaceId, "secrets.json", { keys: ["*password*"] });
}

/** Requests a change as the author, rejects it, and returns the URL of its page. */
async function reject(namespace, dataId, content) {
  await publishRules(namespace, "policy.json", { rules: [{ approvals: 1 }] });
  const publish = { namespace, group: "DEFAULT_GROUP", dataId, content, type: "yaml", description: "requested" };
  const { id } = await postAs(server, "author", "/quorate/v1/rollouts", { changes: [{ publish }] });
  await postJson(server, `/quorate/v1/rollouts/${id}/reject`, { reason: "too large" });
  return `/console/rollout?ns=${namespace}&rollout=${id}`;
}

async function assertNotEditable(url, shownText) {
  const { page, close } = await enterAs(world, "blind", url);
  await page.getByText(shownText).first().waitFor();
  assert.equal(await button(page, "Edit as a draft").count(), 0);
  await close();
}

test("a rejected request is reopened with an audited reveal, and merged with the current version", async () => {
  await prepare("rejected", true);
  const url = await reject("rejected", "app.yaml", "pool: 900\nname: a\npassword: second-secret\n");
  const publish = { namespace: "rejected", group: "DEFAULT_GROUP", dataId: "app.yaml", description: "first" };
  const changes = [{ publish: { ...publish, content: BASE.replace("name: a", "name: b") } }];
  await postJson(server, "/quorate/v1/changes", { changes, emergency: "renamed" });
  await assertNotEditable(url, "pool = 900");

  const { page, close } = await enterAs(world, "author", url);
  await page.getByText("pool = 900").waitFor();
  assert.deepEqual(await reveals("rejected"), []);
  await button(page, "Edit as a draft").click();
  await editor(page, "app.yaml").getByText("second-secret").waitFor();
  await until("the audit record", async () => (await reveals("rejected")).length === 1);
  const form = await reviewEdit(page, "app.yaml", "pool: 9\nname: a\npassword: second-secret\n");
  await form.getByText("Their changes do not overlap").waitFor();
  await confirm(form, "Request approval");
  await postJson(server, `/quorate/v1/rollouts/${new URL(page.url()).searchParams.get("rollout")}/approve`, {});
  const live = () => world.live("app.yaml", { namespaceId: "rejected" });
  await until("the publish", async () => (await live()).desc === "requested");
  assert.equal((await live()).content, "pool: 9\nname: b\npassword: second-secret\n");
  await close();
});

test("a rejected request to create a configuration is reopened as a new one", async () => {
  await prepare("uncreated", false);
  const { page, close } = await enterAs(world, "author", await reject("uncreated", "new.yaml", "size: 900\n"));
  await button(page, "Edit as a draft").click();
  assert.equal(await field(page, "Data ID").inputValue(), "new.yaml");
  assert.equal(await field(page, "Description").inputValue(), "requested");
  await page.getByRole("textbox", { name: /^Content/ }).getByText("size: 900").waitFor();
  await close();
});

test("an earlier version becomes a draft, after an audited reveal if it is masked", async () => {
  for (const [namespaceId, isMasked] of [["plain", false], ["masked", true]]) {
    await prepare(namespaceId, isMasked);
    const second = "pool: 2\nname: a\npassword: second-secret\n";
    await server.publish("app.yaml", second, { namespaceId, type: "yaml", desc: "second" });
    const { page, close } = await enterAs(world, "author", configUrl("app.yaml", `&ns=${namespaceId}&tab=history`));
    await button(page, "Roll back this change").waitFor();
    assert.equal(await button(page, "Edit as a draft").count(), 0);
    await page.locator(".history li").getByRole("button", { name: /Created/ }).click();
    await button(page, "Edit as a draft").waitFor();
    await assertNotEditable(page.url(), "Roll back to this version");
    await button(page, "Edit as a draft").click();
    await editor(page, "app.yaml").getByText("first-secret").waitFor();
    await button(page, "Review and publish").waitFor();
    if (isMasked) await until("the audit record", async () => (await reveals(namespaceId)).length === 1);
    await server.publish("app.yaml", second.replace("name: a", "name: b"), { namespaceId, type: "yaml", desc: "second" });
    await button(page, "Review and publish").click();
    await confirm(review(page), "Publish");
    const { content, desc } = await world.live("app.yaml", { namespaceId });
    assert.deepEqual([content, desc], [BASE.replace("name: a", "name: b"), "first"]);
    await close();
  }
});
