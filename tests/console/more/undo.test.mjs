// The Roll back dialog under a policy and masking, for a developer who may not administer anything.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { listen } from "../client.mjs";
import { configUrl, navigateTo } from "../config_pages.mjs";
import {
  assertAccessible,
  auditRecords,
  button,
  createNamespace,
  createUser,
  dialog,
  enterAs,
  field,
  postAs,
  postJson,
  submit,
} from "../management.mjs";
import { until } from "../server.mjs";
import { startFixture } from "../user_actions.mjs";

const AXE = { bypassCSP: true };
const version = (pool) => `pool: ${pool}\npassword: marker-secret\n`;

let world;
let server;
before(async () => {
  world = await startFixture(1, ["--rollout-check-interval", "250ms"]);
  server = world.server;
  await createUser(server, "developer", { "*:DEFAULT_GROUP:config/*": "rw" });
  await createUser(server, "reviewer", { "*:*:config/*": "vm" });
});
after(() => world?.end());

const content = async (namespaceId, id = "app.yaml") => (await world.live(id, { namespaceId }))?.content;
const historyUrl = (namespace) => configUrl("app.yaml", `&ns=${namespace}&tab=history`);
const state = (page, name) => page.locator(".page-title").getByText(name, { exact: true });
const getRollout = async (id) => JSON.parse(await server.request("GET", `/quorate/v1/rollouts/${id}`));

/** Creates a masked namespace in which `app.yaml` and `db.yaml` had the pools 1 and 2 before the policy. */
async function prepare(namespaceId, rule = { approvals: 1, freeze: true }) {
  await createNamespace(server, namespaceId);
  for (const pool of [1, 2]) {
    for (const id of ["app.yaml", "db.yaml"]) await server.publish(id, version(pool), { namespaceId, type: "yaml" });
  }
  const rules = { namespaceId, groupName: "QUORATE", type: "json" };
  await server.publish("secrets.json", '{"keys": ["*password*"]}', rules);
  await server.publish("policy.json", JSON.stringify({ rules: [rule] }), rules);
}

async function approve(id) {
  await postAs(server, "reviewer", `/quorate/v1/rollouts/${id}/approve`, {});
  await until("the completion", async () => (await getRollout(id)).state === "completed");
}

/** Sets the pool of the configs to 3 with an approved rollout, and returns its ID. */
async function publishApproved(namespace, ids = ["app.yaml"]) {
  const publish = (dataId) => ({ namespace, group: "DEFAULT_GROUP", dataId, content: version(3), type: "yaml" });
  const changes = ids.map((it) => ({ publish: publish(it) }));
  const { id } = await postAs(server, "developer", "/quorate/v1/rollouts", { changes });
  await approve(id);
  return id;
}

/** Opens the dialog for the newest change of `app.yaml` on the Changes page. */
async function openNewest(page) {
  await button(page.getByRole("row", { name: /app\.yaml.*Updated/ }).first(), "Roll back").click();
  return page.getByRole("dialog");
}

async function openVersion(page, index) {
  await page.locator(".history ol button").nth(index).click();
  await button(page, "Roll back to this version").click();
  return page.getByRole("dialog");
}

test("the Changes page undoes an approved change and redelivers it, without approval or a reveal", async (t) => {
  await prepare("changes");
  const id = await publishApproved("changes");
  const client = await listen(server, "app.yaml", "10.6.0.1", { namespace: "changes" });
  t.after(() => client.stop());
  const { page, close } = await enterAs(world, "developer", "/console/changes?ns=changes", AXE);
  const row = page.getByRole("row", { name: "approved by reviewer" });
  await row.getByRole("link", { name: `Rollout #${id}` }).waitFor();
  const form = await openNewest(page);
  await form.getByText(`This reverts rollout #${id}, which needs no approval.`).waitFor();
  await form.getByText("pool = 2").waitFor();
  assert.equal(await page.getByText("marker-secret").count(), 0);
  assert.equal(await form.getByRole("checkbox").count(), 0);
  await assertAccessible(page);
  await submit(form, "Roll back");
  await client.has(version(2));
  await button(page, "Redeliver").click();
  await submit(dialog(page, "Redeliver the restored content?"), "Redeliver");
  await client.has(`${version(2)}\n`);
  await navigateTo(page, "Rollouts");
  await page.getByRole("row", { name: `#${id}` }).getByText("Reverted").waitFor();
  assert.deepEqual(await auditRecords(server, "config reveal"), []);
  await close();
});

test("the history names the rollout, and returns to the previous version during a freeze", async () => {
  await prepare("history");
  const id = await publishApproved("history");
  await postJson(server, "/quorate/v1/freezes", { namespace: "history", durationMs: 600_000 });
  const { page, close } = await enterAs(world, "developer", historyUrl("history"), AXE);
  await page.getByRole("button", { name: `Rollout #${id} · approved by reviewer` }).waitFor();
  await page.getByRole("link", { name: `Rollout #${id}` }).waitFor();
  await assertAccessible(page);
  await button(page, "Roll back this change").click();
  await page.getByRole("dialog").getByText(`This reverts rollout #${id}`).waitFor();
  await submit(page.getByRole("dialog"), "Cancel");
  const form = await openVersion(page, 1);
  await form.getByText(`This reverts rollout #${id}`).waitFor();
  await submit(form, "Roll back");
  assert.equal(await content("history"), version(2));
  await close();
});

test("an older version needs approval, which the same dialog requests", async () => {
  await prepare("older");
  const id = await publishApproved("older");
  const { page, close } = await enterAs(world, "developer", historyUrl("older"));
  const form = await openVersion(page, 2);
  await form.getByText("The policy requires approval by another user.").waitFor();
  assert.equal(await form.getByText("Revert").count(), 0);
  assert.equal(await form.getByRole("checkbox").count(), 0);
  await field(form, "Note (optional)").fill("the first pool");
  await submit(form, "Request approval");
  await state(page, "Awaiting review").waitFor();
  await page.getByText("the first pool").first().waitFor();
  assert.equal(await content("older"), version(3));
  await approve(id + 1);
  assert.equal(await content("older"), version(1));
  const { refusals } = JSON.parse(await server.request("GET", "/quorate/v1/access/refusals"));
  assert.deepEqual(refusals, []);
  await close();
});

test("undoing a part of a rollout offers the whole revert, and names what else it changes", async (t) => {
  await prepare("wider");
  const id = await publishApproved("wider", ["app.yaml", "db.yaml"]);
  const client = await listen(server, "db.yaml", "10.6.0.2", { namespace: "wider" });
  t.after(() => client.stop());
  const { page, close } = await enterAs(world, "developer", "/console/changes?ns=wider", AXE);
  const form = await openNewest(page);
  const others = form.getByRole("note").filter({ hasText: "That also changes" }).getByRole("listitem");
  await others.getByText("db.yaml").waitFor();
  assert.equal(await others.count(), 1);
  assert.ok(await button(form, "Request approval").isEnabled());
  await assertAccessible(page);
  await submit(form, `Revert rollout #${id}`);
  assert.deepEqual([await content("wider"), await content("wider", "db.yaml")], [version(2), version(2)]);
  await button(page, "Redeliver").click();
  await submit(dialog(page, "Redeliver the restored content?"), "Redeliver");
  await client.has(`${version(2)}\n`);
  await close();
});

test("a required strategy applies to the rollback, and a running rollout blocks another one", async (t) => {
  await prepare("staged", { strategy: "standard" });
  const client = await listen(server, "app.yaml", "10.6.0.3", { namespace: "staged" });
  t.after(() => client.stop());
  const { page, close } = await enterAs(world, "developer", "/console/changes?ns=staged");
  const form = await openNewest(page);
  await form.getByText("Updates must roll out with the strategy standard.").waitFor();
  await submit(form, "Create rollout");
  await state(page, "Running").waitFor();
  const other = await listen(server, "db.yaml", "10.6.0.3", { namespace: "staged" });
  t.after(() => other.stop());
  const publish = { namespace: "staged", group: "DEFAULT_GROUP", dataId: "db.yaml", content: version(3) };
  const { id } = await postJson(server, "/quorate/v1/rollouts", { changes: [{ publish }] });
  await until("the start", async () => (await getRollout(id)).state === "running");
  await page.goto("/console/changes?ns=staged");
  await button(page.getByRole("row", { name: /db\.yaml.*Updated/ }), "Roll back").click();
  await form.getByRole("alert").filter({ hasText: "blocks other changes" }).getByRole("link").waitFor();
  assert.ok(await form.locator("[type=submit]").isDisabled());
  await close();
});

test("an administrator can bypass the policy, and only the real rollback is audited", async () => {
  await prepare("bypass");
  const { page, close } = await world.enter("/console/changes?ns=bypass");
  const form = await openNewest(page);
  await form.getByRole("checkbox", { name: "Emergency" }).check();
  assert.ok(await button(form, "Publish as emergency").isDisabled());
  await field(form, "Reason for the emergency").fill("The pool is down");
  await submit(form, "Publish as emergency");
  assert.equal(await content("bypass"), version(1));
  const records = await until("the audit record", async () => {
    const all = await auditRecords(server, "policy emergency");
    return JSON.stringify(all).includes("The pool is down") && all;
  });
  assert.equal(records.length, 1);
  await close();
});

test("a rejection is shown before the confirmation", async () => {
  await prepare("rejected");
  await publishApproved("rejected");
  const { page, close } = await enterAs(world, "developer", "/console/changes?ns=rejected");
  await button(page.getByRole("row", { name: /app\.yaml/ }).nth(1), "Roll back").click();
  const form = page.getByRole("dialog");
  await form.getByRole("alert").getByText("a later change would be lost").waitFor();
  assert.ok(await button(form, "Roll back").isDisabled());
  await close();
});

test("returning to a version fails if the config changes during the review", async () => {
  await prepare("raced", { group: "OTHER", approvals: 1 });
  const { page, close } = await enterAs(world, "developer", historyUrl("raced"));
  const form = await openVersion(page, 1);
  await form.getByText("pool = 2").waitFor();
  await button(form, "Roll back").click({ trial: true });
  await server.publish("app.yaml", version(4), { namespaceId: "raced", type: "yaml" });
  await button(form, "Roll back").click();
  await form.getByText("changed during your review").waitFor();
  await form.getByText("pool = 4").waitFor();
  assert.equal(await content("raced"), version(4));
  await submit(form, "Roll back");
  assert.equal(await content("raced"), version(1));
  await close();
});

test("a rollback becomes a request for approval if the policy changes during the review", async () => {
  await prepare("tightened", { group: "OTHER" });
  const { page, close } = await enterAs(world, "developer", "/console/changes?ns=tightened");
  const form = await openNewest(page);
  await button(form, "Roll back").click({ trial: true });
  const rules = { namespaceId: "tightened", groupName: "QUORATE", type: "json" };
  await server.publish("policy.json", JSON.stringify({ rules: [{ approvals: 1 }] }), rules);
  await button(form, "Roll back").click();
  await form.getByText("The policy requires approval by another user.").waitFor();
  await submit(form, "Request approval");
  assert.equal(await content("tightened"), version(2));
  await close();
});
