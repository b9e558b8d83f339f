// Paired profile files, and the mark of a namespace with a policy.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { configUrl, reviewEdit } from "../config_pages.mjs";
import {
  assertAccessible,
  button,
  createNamespace,
  createUser,
  enterAs,
  field,
  selectAction,
  submit,
} from "../management.mjs";
import { startFixture } from "../user_actions.mjs";

const COMPARE = "/console/compare?ns=staging&with=prod";

let world;
before(async () => {
  world = await startFixture();
  for (const namespaceId of ["staging", "prod"]) {
    await createNamespace(world.server, namespaceId);
    for (const stem of ["orders", "users", "jobs", "mail"])
      await world.server.publish(`${stem}-${namespaceId}.yaml`, `url: ${namespaceId}\n`, { type: "yaml", namespaceId });
  }
  await world.server.publish("secrets.json", "{}", { groupName: "QUORATE", namespaceId: "staging" });
});
after(() => world?.end());

const inProd = async (id) => (await world.live(id, { namespaceId: "prod" }))?.content;

test("Compare finds a pair by either name, and promotes to it", async () => {
  const { page, close } = await world.enter(COMPARE, { bypassCSP: true });
  await page.getByText("Select all").click();
  await assertAccessible(page);
  for (const name of ["users-prod", "orders-staging"]) {
    await page.getByRole("searchbox").fill(name);
    await page.locator("tbody tr:only-child", { hasText: name }).waitFor();
  }
  await button(page, "orders-staging.yaml → orders-prod.yaml").click();
  const form = page.getByRole("dialog");
  await form.getByText("url = staging").waitFor();
  await button(form, "Promote keys…").click();
  await field(form, "url").check();
  await assertAccessible(page);
  await submit(form, "Promote");
  assert.equal(await inProd("orders-prod.yaml"), "url: staging\n");
  await close();
});

test("a clone of a selected config overwrites its pair", async () => {
  const { page, close } = await world.enter("/console/configs?ns=staging", { bypassCSP: true });
  await selectAction(page, "users-staging.yaml", "Clone to…");
  await field(page, "Target").selectOption("prod");
  await button(page, "Clone 1 to prod").click();
  const form = page.getByRole("dialog", { name: "users-staging.yaml → users-prod.yaml" });
  await form.getByText("url = staging").waitFor();
  await assertAccessible(page);
  await submit(form, "Clone and overwrite");
  assert.equal(await inProd("users-prod.yaml"), "url: staging\n");
  assert.equal(await inProd("users-staging.yaml"), undefined);
  await close();
});

test("a promotion from the config page proposes the pair, and another target clears the selection", async () => {
  const { page, close } = await world.enter(configUrl("jobs-staging.yaml", "&ns=staging"));
  await button(page, "Promote to…").click();
  const form = page.getByRole("dialog");
  await button(form, "prod").click();
  await field(form, "url").check();
  assert.equal(await field(form, "Target Data ID").inputValue(), "jobs-prod.yaml");
  await field(form, "Target Data ID").fill("batch.yaml");
  await form.getByText("The target does not exist.").waitFor();
  assert.ok(await button(form, "Promote").isDisabled());
  await field(form, "url").check();
  await submit(form, "Promote");
  assert.equal(await inProd("batch.yaml"), "url: staging\n");
  assert.equal(await inProd("jobs-prod.yaml"), "url: prod\n");
  await close();
});

const markedOption = (page) => page.locator(".switcher option", { hasText: "prod · Has policy" });
const addPolicy = () =>
  world.server.publish("policy.json", '{"rules": [{"approvals": 1}]}', { groupName: "QUORATE", namespaceId: "prod" });

test("a policy marks its namespace for a writer of the namespace, or of one group", async () => {
  await createUser(world.server, "wide", { "prod:*:*": "rw", "staging:*:*": "rw" });
  const wide = await enterAs(world, "wide", "/console/configs?ns=staging");
  await wide.page.getByRole("link", { name: "mail-staging.yaml" }).waitFor();
  assert.equal(await markedOption(wide.page).count(), 0);
  await addPolicy();
  await markedOption(wide.page).waitFor({ state: "attached" });
  await wide.close();

  await createUser(world.server, "narrow", { "prod:DEFAULT_GROUP:*": "rw" });
  const { page, close } = await enterAs(world, "narrow", configUrl("mail-prod.yaml", "&ns=prod"), { bypassCSP: true });
  await markedOption(page).waitFor({ state: "attached" });
  const form = await reviewEdit(page, "mail-prod.yaml", "url: other\n");
  await form.getByText("Has policy").waitFor();
  await assertAccessible(page);
  await close();
});
