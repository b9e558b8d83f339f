// Promotion by key, and the preview of a clone.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import {
  assertAccessible,
  button,
  createNamespace,
  createUser,
  dialog,
  enterAs,
  submit,
  waitForRollouts,
} from "../management.mjs";
import { startFixture } from "../user_actions.mjs";

const STAGING = "db:\n  url: staging\n  password: Staging9\n  timeout: 5s\n  pool: 8\n";
const PROD = "# Production\ndb:\n  url: prod\n  password: Prod9pass\n  timeout: 1s # tuned\n";

let world;
before(async () => {
  world = await startFixture();
  await waitForRollouts(world.server);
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
  await form.getByText("1 of 4 changes selected.").waitFor();
  return form;
}

test("the selected keys are promoted, unless the source has changed since the comparison", async () => {
  const { page, close } = await compareWith("prod");
  const outdated = await openPromotion(page, "prod");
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
  assert.equal(content, `${PROD.replace("1s", "5s")}  pool: 9\n`);
  await close();
});

test("a clone shows its diff and replaced secrets, and mixed changes make one request", async () => {
  const { page, close } = await compareWith("guarded");
  const policy = JSON.stringify({ rules: [{ approvals: 1, strategy: "standard" }] });
  await world.server.publish("policy.json", policy, { groupName: "QUORATE", namespaceId: "guarded" });
  const promotion = await openPromotion(page, "guarded");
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
