// Promotion by key, and the preview of a clone.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, before, test } from "node:test";

import { configUrl } from "../config_pages.mjs";
import {
  assertAccessible,
  auditRecords,
  button,
  createNamespace,
  createUser,
  dialog,
  enterAs,
  submit,
} from "../management.mjs";
import { until } from "../server.mjs";
import { startFixture } from "../user_actions.mjs";

const STAGING = "db:\n  url: staging\n  password: Staging9\n  timeout: 5s\n  pool: 8\n";
const PROD = "# Production\ndb:\n  url: prod\n  password: Prod9pass\n  timeout: 1s # tuned\n";

let world;
before(async () => {
  world = await startFixture();
});
after(() => world?.end());

const publish = (namespaceId, id, content) => world.server.publish(id, content, { type: "yaml", namespaceId });
const checkbox = (scope, name) => scope.getByRole("checkbox", { name, exact: true });

async function compareWith(target) {
  await createNamespace(world.server, target);
  await publish("public", "db.yml", STAGING);
  await publish("public", "new.yml", "a: 1\n");
  await publish(target, "db.yml", PROD);
  return world.enter(`/console/compare?with=${target}`, { bypassCSP: true });
}

async function openPromotion(page, target) {
  await button(page.getByRole("row", { name: "db.yml" }), "Promote keys…").click();
  const form = dialog(page, `Promote db.yml to ${target}`);
  await form.getByText("0 of 4 changes selected.").waitFor();
  assert.ok(await form.locator("[type=submit]").isDisabled());
  return form;
}

test("the selected keys are promoted, unless the source has changed since the comparison", async () => {
  const { page, close } = await compareWith("prod");
  const outdated = await openPromotion(page, "prod");
  await checkbox(outdated, "db.pool").check();
  await button(outdated, "Promote").click({ trial: true });
  await publish("public", "db.yml", STAGING.replace("pool: 8", "pool: 9"));
  await button(outdated, "Promote").click();
  await outdated.getByText("Nothing was promoted").waitFor();
  await button(outdated, "Cancel").click();

  const form = await openPromotion(page, "prod");
  await checkbox(form, "db.timeout").check();
  await form.getByText("db.timeout = 5s").waitFor();
  assert.doesNotMatch(await form.innerText(), /Staging9|Prod9pass/);
  await assertAccessible(page);
  await submit(form, "Promote");
  const { content } = await world.live("db.yml", { namespaceId: "prod" });
  assert.equal(content, PROD.replace("1s", "5s"));
  await close();
});

test("a clone shows its diff and replaced secrets, and mixed changes make one request", async () => {
  const { page, close } = await compareWith("guarded");
  const policy = JSON.stringify({ rules: [{ approvals: 1, strategy: "standard" }] });
  await world.server.publish("policy.json", policy, { groupName: "QUORATE", namespaceId: "guarded" });
  const promotion = await openPromotion(page, "guarded");
  await checkbox(promotion, "db.pool").check();
  await button(promotion, "Request approval").waitFor();
  await button(promotion, "Cancel").click();

  await checkbox(page, "Select all").check();
  await button(page, "Clone 2 to guarded").click();
  const form = page.getByRole("dialog");
  await form.getByText("Replaces secrets in the target: db.password").waitFor();
  await form.getByText("url: prod").waitFor();
  await assertAccessible(page);
  await submit(form, "Request approval");
  await page.waitForURL(/rollout=/);
  assert.equal((await world.live("db.yml", { namespaceId: "guarded" })).content, PROD);
  await close();
});

test("a secret that the target does not mask is promoted or cloned only with Publish anyway", async () => {
  for (const namespace of ["strict", "lax"]) await createNamespace(world.server, namespace);
  await world.server.publish("secrets.json", '{"keys": ["door"]}', { groupName: "QUORATE", namespaceId: "strict" });
  await publish("strict", "door.yml", "door: sesame\npool: 8\n");
  await publish("lax", "door.yml", "pool: 4\n");
  const { page, close } = await world.enter("/console/compare?ns=strict&with=lax");
  const form = page.getByRole("dialog");
  const confirm = form.locator("[type=submit]");
  const acceptAndCancel = async () => {
    await checkbox(form, "Publish anyway").waitFor();
    assert.ok(await confirm.isDisabled());
    await checkbox(form, "Publish anyway").check();
    await confirm.click({ trial: true });
    await submit(form, "Cancel");
  };

  await button(page.getByRole("row", { name: "door.yml" }), "Promote keys…").click();
  await checkbox(form, "pool").check();
  await confirm.click({ trial: true });
  assert.equal(await checkbox(form, "Publish anyway").count(), 0);
  await checkbox(form, "door").check();
  await checkbox(form, "Publish anyway").waitFor();
  assert.ok(await button(form, "Download result").isDisabled());
  await checkbox(form, "Publish anyway").check();
  await button(form, "Download result").click({ trial: true });
  await checkbox(form, "Publish anyway").uncheck();
  await acceptAndCancel();

  await page.getByRole("row", { name: "door.yml" }).getByRole("checkbox").check();
  await button(page, "Clone 1 to lax").click();
  await acceptAndCancel();
  await close();
});

test("a hidden config is cloned only with Publish anyway, unless the target hides it too", async () => {
  for (const namespace of ["vault", "safe", "bare"]) await createNamespace(world.server, namespace);
  for (const namespaceId of ["vault", "safe"])
    await world.server.publish("secrets.json", '{"configs": ["*/door.yml"]}', { groupName: "QUORATE", namespaceId });
  await publish("vault", "door.yml", "door: sesame\n");
  for (const target of ["bare", "safe"]) {
    const { page, close } = await world.enter(`/console/compare?ns=vault&with=${target}`);
    await page.getByRole("row", { name: "door.yml" }).getByRole("checkbox").check();
    await button(page, `Clone 1 to ${target}`).click();
    const form = page.getByRole("dialog");
    const confirm = form.locator("[type=submit]");
    if (target === "bare") {
      await form.getByText("would see them: door.yml").waitFor();
      assert.ok(await confirm.isDisabled());
      await checkbox(form, "Publish anyway").check();
    }
    await confirm.click({ trial: true });
    await close();
  }
});

test("configs that the user may only read masked are listed as not compared", async () => {
  const permissions = { "left:*:config/same.yml": "r", "right:*:config/other.yml": "r" };
  for (const namespace of ["left", "right"]) {
    await createNamespace(world.server, namespace);
    await publish(namespace, "same.yml", "a: 1\n");
    await publish(namespace, "changed.yml", `a: ${namespace}\n`);
    permissions[`${namespace}:*:config/*`] = "m";
  }
  await createUser(world.server, "support", permissions);
  const { page, close } = await enterAs(world, "support", "/console/compare?ns=left&with=right");
  for (const name of ["same.yml", "changed.yml"])
    await page.getByRole("row", { name }).getByText("Not compared").waitFor();
  await close();
});

/** Opens the promotion from the page of a config. */
async function promoteTo(page, id, target) {
  await button(page, "Promote to…").click();
  await button(dialog(page, "Choose the target namespace"), target).click();
  return dialog(page, `Promote ${id} to ${target}`);
}

test("a promotion from the config page creates the target, and selecting all leaves out secrets", async () => {
  await createNamespace(world.server, "empty");
  await publish("public", "db.yml", STAGING);
  const { page, close } = await world.enter(configUrl("db.yml"));
  const form = await promoteTo(page, "db.yml", "empty");
  await checkbox(form, "db.url").waitFor();
  assert.ok(await button(form, "Promote").isDisabled());
  await button(form, "Select all except secrets and removals").click();
  await submit(form, "Promote");
  assert.equal((await world.live("db.yml", { namespaceId: "empty" })).content, STAGING.replace(/.*password.*\n/, ""));
  await close();
});

test("a reader of the target cannot promote, but can download the result as an audited reveal", async () => {
  for (const namespace of ["git", "masked"]) await createNamespace(world.server, namespace);
  await publish("public", "db.yml", STAGING);
  await publish("git", "db.yml", PROD);
  await createUser(world.server, "reader", { "public:*:*": "r", "git:*:*": "r", "masked:*:config/*": "m" });
  const { page, close } = await enterAs(world, "reader", configUrl("db.yml"));
  await button(page, "Promote to…").click();
  const form = page.getByRole("dialog");
  await button(form, "git").waitFor();
  assert.equal(await button(form, "masked").count(), 0);
  await button(form, "git").click();
  await checkbox(form, "db.pool").check();
  const [file] = await Promise.all([page.waitForEvent("download"), button(form, "Download result").click()]);
  assert.deepEqual([file.suggestedFilename(), await readFile(await file.path(), "utf8")], ["db.yml", `${PROD}  pool: 8\n`]);
  assert.ok(await button(form, "Promote").isDisabled());
  await until("a reveal of each side", async () => (await auditRecords(world.server, "config reveal")).length === 2);
  await close();
});

test("long values show where they differ", async () => {
  await createNamespace(world.server, "long");
  const routes = Array.from({ length: 30 }, (_, at) => `/api/route-${at}`);
  const content = (name) => `routes: [${[...routes, name, ...routes]}]\nurl: http://gateway${routes.join("")}/${name}\n`;
  await publish("public", "routes.yml", content("blue"));
  await publish("long", "routes.yml", content("green"));
  const { page, close } = await world.enter(configUrl("routes.yml"), { bypassCSP: true });
  const form = await promoteTo(page, "routes.yml", "long");
  await checkbox(form, "url").waitFor();
  assert.match((await form.locator("mark").allInnerTexts()).join("|"), /^blue.*\|green.*\|blue\|green$/s);
  assert.doesNotMatch(await form.locator(".key-changes").innerText(), /gateway/);
  await assertAccessible(page);
  await close();
});

test("Compare hides target-only configs, keeps its filter in the URL, and clones only visible rows", async () => {
  for (const [namespace, count] of Object.entries({ small: 200, large: 300 })) {
    await createNamespace(world.server, namespace);
    await world.server.fill(namespace, count);
    for (const id of ["orders.yml", "users.yml"]) await publish(namespace, id, `a: ${count}\n`);
  }
  const { page, close } = await world.enter("/console/compare?ns=small&with=large");
  const shows = (n) => until(`${n} rows`, async () => (await page.locator("tbody tr").count()) === n);
  await shows(2);
  assert.equal(await page.locator(".page .primary").count(), 0);
  await checkbox(page, "Show 100 only in target").check();
  await shows(102);
  await checkbox(page, "Select all").check();
  const filter = page.getByRole("searchbox", { name: "Data ID or group" });
  await filter.fill("ORDERS");
  await button(page, "Clone 1 to large").waitFor();
  await filter.fill("(");
  await page.getByText("No differences match the filter.").waitFor();
  await filter.fill("item-2*9");
  await shows(10);
  await page.reload();
  await shows(10);
  await close();
});

test("a promotion warns about an unresolved placeholder", async () => {
  await createNamespace(world.server, "unresolved");
  await publish("public", "pay.yml", "url: ${pay.token}\npay.token: x\n");
  await publish("unresolved", "pay.yml", "a: 1\n");
  const { page, close } = await world.enter(configUrl("pay.yml"));
  const form = await promoteTo(page, "pay.yml", "unresolved");
  await checkbox(form, "url").check();
  const warning = form.getByText("url refers to ${pay.token}, which the result does not define.");
  await warning.waitFor();
  await checkbox(form, "pay.token").check();
  await warning.waitFor({ state: "detached" });
  await button(form, "Download result").waitFor();
  assert.equal(await warning.count(), 0);
  await close();
});
