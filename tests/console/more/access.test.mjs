// Users, roles, the permission builder, API tokens, denials and the auth mode, against three nodes.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { logIn, NARROW } from "../browser.mjs";
import {
  assertAccessible,
  assertConfirmation,
  button,
  changeAccess,
  createUser,
  dialog,
  enterAs,
  field,
  selectAction,
  submit,
} from "../management.mjs";
import { startFixture } from "../user_actions.mjs";
import { NAME, PASSWORD } from "../server.mjs";

let world;
let server;
before(async () => {
  world = await startFixture(3);
  server = world.server;
  await server.request("POST", "/v3/console/core/namespace", { customNamespaceId: "prod", namespaceName: "Production" });
  for (const namespaceId of ["prod", "public"]) await server.publish("app.yml", "a: 1", { namespaceId });
});
after(() => world?.end());

const access = async () => JSON.parse(await server.request("GET", "/quorate/v1/access"));
const role = async (name) => (await access()).roles.find((it) => it.name === name);
const row = (page, name) => page.getByRole("row").filter({ has: page.getByText(name, { exact: true }) });
const bearer = (token) => ({ Authorization: `Bearer ${token}` });

/** Returns the HTTP status of reading a config with these credentials. */
async function readStatus(headers, tenant = "prod") {
  const query = new URLSearchParams({ tenant, group: "DEFAULT_GROUP", dataId: "app.yml" });
  return (await fetch(`${server.address}/nacos/v1/cs/configs?${query}`, { headers })).status;
}

async function takeSecret(page, title) {
  const shown = dialog(page, title);
  const secret = await shown.locator("pre").innerText();
  await page.keyboard.press("Escape");
  await submit(shown, "Done");
  return secret;
}

test("a user is created with a strong password, then disabled and deleted after confirmation", async () => {
  await changeAccess(server, { grant: { role: "viewers", resource: "prod:*:*", action: "r" } });
  const { page, close } = await world.enter("/console/access");
  await button(page, "Create user").click();
  const form = dialog(page, "Create user");
  await field(form, "Username").fill(NAME);
  await form.getByText("User nacos already exists.").waitFor();
  await field(form, "Username").fill("developer");
  for (const [password, error] of [
    ["1", "must have at least 8 characters"],
    ["12345678", "easy to guess"],
    ["Developer2026", "easy to guess"],
    ["密".repeat(25), "must not exceed 72 bytes"],
  ]) {
    await field(form, "Password").fill(password);
    await form.getByText(error).waitFor();
    assert.ok(await button(form, "Create").isDisabled(), password);
  }
  await field(form, "Password").fill(PASSWORD);
  await submit(form, "Create");
  await button(row(page, "developer"), "Edit roles").click();
  await field(page, "viewers").check();
  await submit(dialog(page, "Edit roles of developer"), "Save");
  assert.equal(await readStatus({ username: "developer", password: PASSWORD }), 200);

  await selectAction(page, "developer", "Reset password");
  const reset = dialog(page, "Reset password of developer");
  await reset.getByLabel("Generate a password").check();
  await reset.getByRole("radio", { name: "Leaked password" }).check();
  await submit(reset, "Reset password");
  const credentials = { username: "developer", password: await takeSecret(page, "Password of developer") };
  assert.equal(await readStatus(credentials), 200);
  assert.equal(await readStatus({ username: "developer", password: PASSWORD }), 403);

  await selectAction(page, "developer", "Disable");
  await assertConfirmation(dialog(page, "Disable user developer?"), "Disable user", []);
  await submit(page.getByRole("dialog"), "Disable user");
  assert.equal(await readStatus(credentials), 403);
  await row(page, "developer").getByText("Disabled").waitFor();
  await selectAction(page, "developer", "Enable");
  await row(page, "developer").getByText("Active").waitFor();
  await selectAction(page, "developer", "Delete user");
  await assertConfirmation(dialog(page, "Delete user developer?"), "Delete user", []);
  await submit(page.getByRole("dialog"), "Delete user");
  assert.ok((await access()).users.every((it) => it.name !== "developer"));
  await close();
});

test("the permission builder uses namespace IDs and warns about names and unknown namespaces", async () => {
  const { page, close } = await world.enter("/console/access?tab=roles");
  await button(page, "Create role").click();
  const form = dialog(page, "Create role");
  await field(form, "Role").fill("publishers");
  assert.ok(await button(form, "Create").isDisabled());
  await field(form, "Resource type").selectOption({ label: "Configurations" });
  await field(form, "Namespace").selectOption({ label: "Production (prod)" });
  await field(form, "Data ID").fill("app*");
  await field(form, "Write").check();
  await submit(form, "Create");
  assert.deepEqual((await role("publishers")).permissions, [
    { resource: "prod:*:config/app*", action: "rw", isUnderstood: true },
  ]);

  await button(row(page, "publishers"), "Add permission").click();
  const add = dialog(page, "Add permission to role publishers");
  await field(add, "Resource type").selectOption({ label: "Custom pattern" });
  await field(add, "Pattern").fill("Production:*:*");
  await add.getByText("Production is not a namespace ID, so this permission has no effect. Use the ID prod.").waitFor();
  assert.ok(await button(add, "Grant").isDisabled());
  await field(add, "Grant it anyway").check();
  await field(add, "Pattern").fill("future:*:*");
  await add.getByText("No namespace has the ID future.").waitFor();
  assert.ok(await button(add, "Grant").isDisabled());
  await field(add, "Grant it anyway").check();
  await submit(add, "Grant");
  await row(page, "publishers").getByText("No effect", { exact: true }).waitFor();
  await close();
});

test("revoking a permission and deleting a role name the affected users first", async () => {
  await createUser(server, "tester", { "prod:*:*": "r", "public:*:*": "r" });
  const credentials = { username: "tester", password: PASSWORD };
  const { page, close } = await world.enter("/console/access?tab=roles");
  await button(row(page, "tester"), "Revoke read access to prod:*:*").click();
  const revoke = dialog(page, "Revoke permission from role tester?");
  await assertConfirmation(revoke, "Revoke permission", ["read access to prod:*:*", "affects: tester"]);
  assert.equal(await readStatus(credentials), 200);
  await submit(revoke, "Revoke permission");
  assert.deepEqual([await readStatus(credentials), await readStatus(credentials, "public")], [403, 200]);
  await selectAction(page, "tester", "Delete role");
  const remove = dialog(page, "Delete role tester?");
  await assertConfirmation(remove, "Delete role", ["affects: tester"]);
  await submit(remove, "Delete role");
  assert.equal(await role("tester"), undefined);
  assert.equal(await readStatus(credentials, "public"), 403);
  await close();
});

test("an API token is shown once, limited to its roles, listed by user and revoked", async () => {
  await createUser(server, "ci", { "prod:*:*": "r" });
  await changeAccess(server, { grant: { role: "public-readers", resource: "public:*:*", action: "r" } });
  await changeAccess(server, { bind: { role: "public-readers", name: "ci" } });
  await changeAccess(server, { addToken: { name: NAME, roles: null, seconds: 3600 } });
  const { page, close } = await world.enter("/console/access");
  await row(page, "ci").getByRole("link", { name: "0" }).click();
  await page.getByRole("heading", { name: "ci has no API tokens" }).waitFor();
  await button(page, "Create token").click();
  const form = dialog(page, "Create token");
  await field(form, "Lifetime in days").fill("367");
  assert.ok(await button(form, "Create").isDisabled());
  await field(form, "Lifetime in days").fill("30");
  await field(form, "Limit the token to selected roles").check();
  await field(form, "ci").check();
  await submit(form, "Create");
  const secret = await takeSecret(page, "API token for ci");
  assert.deepEqual([await readStatus(bearer(secret)), await readStatus(bearer(secret), "public")], [200, 403]);
  const { id, until } = (await access()).tokens.find((it) => it.name === "ci");
  assert.equal(Math.round((until - Date.now() / 1000) / 86_400), 30);
  await row(page, id).waitFor();
  assert.equal(await page.getByRole("row").count(), 2);
  const retained = await page.evaluate(() => document.body.innerHTML + JSON.stringify([localStorage, sessionStorage]));
  assert.ok(!retained.includes(secret));

  await button(row(page, id), "Revoke").click();
  const confirmation = dialog(page, `Revoke token ${id} of ci?`);
  await assertConfirmation(confirmation, "Revoke token", []);
  await submit(confirmation, "Revoke token");
  assert.equal(await readStatus(bearer(secret)), 403);
  await close();
});

test("a recorded denial is resolved with the grant shortcut", async () => {
  await createUser(server, "blocked", { "public:*:*": "r" });
  const credentials = { username: "blocked", password: PASSWORD };
  assert.equal(await readStatus(credentials), 403);
  const { page, close } = await world.enter("/console/access?tab=mode&q=blocked");
  await button(row(page, "prod:DEFAULT_GROUP:config/app.yml"), "Grant").click();
  const form = dialog(page, "Grant permission to blocked");
  await form.getByText("prod:DEFAULT_GROUP:config/app.yml").waitFor();
  await field(form, "Role").fill("unblocked");
  await submit(form, "Grant");
  assert.equal(await readStatus(credentials), 200);
  await close();
});

test("access pages report missing permission to a user who is not an administrator", async () => {
  await createUser(server, "member", { "*:*:*": "rw" });
  for (const path of ["/console/access", "/console/tokens"]) {
    const { page, close } = await enterAs(world, "member", path);
    await page.getByRole("heading", { name: "Permission denied" }).waitFor();
    assert.equal(await page.getByRole("button", { name: /^Create/ }).count(), 0);
    await close();
  }
});

test("access pages escape markup and are accessible on a phone", async () => {
  await createUser(server, "<b>bold</b>", { "prod:<i>:*": "r" });
  const { page, close } = await world.enter("/console/access", { viewport: NARROW, bypassCSP: true });
  for (const [tab, text, create] of [
    ["Users", "<b>bold</b>", "Create user"],
    ["Roles", "prod:<i>:*", "Create role"],
    ["Identity providers", "No identity providers", "Add identity provider"],
    ["Auth mode", "Last seen", "Switch to Off"],
  ]) {
    await page.getByRole("navigation", { name: "Sections" }).getByRole("link", { name: tab }).click();
    await page.getByText(text).first().waitFor({ state: "attached" });
    assert.equal(await page.locator(".page :is(b, i)").count(), 0);
    await assertAccessible(page);
    await button(page, create).click();
    await assertAccessible(page);
    await submit(page.getByRole("dialog"), "Cancel");
  }
  await close();
});

test("ending enforcement needs the typed mode, and enforcing needs the denials acknowledged", async () => {
  const { page, close } = await world.enter("/console/access?tab=mode");
  await button(page, "Switch to Observe").click();
  const relax = dialog(page, "Switch the cluster's auth mode to Observe?");
  await assertConfirmation(relax, "Switch to Observe", ["without logging in", "quorate auth enforce"]);
  assert.ok(await button(relax, "Switch to Observe").isDisabled());
  await field(relax, "Type observe to confirm").fill("observe");
  await button(relax, "Switch to Observe").click();
  await page.getByText("Permissions are not enforced.").waitFor();
  assert.equal(await readStatus({}), 200);

  await button(page, "Switch to Enforce").click();
  const enforce = dialog(page, "Switch the cluster's auth mode to Enforce?");
  await enforce.getByText("Anonymous (127.0.0.1)").waitFor();
  assert.ok(await button(enforce, "Switch to Enforce").isDisabled());
  await enforce.getByLabel("Enforce anyway").check();
  await Promise.all([page.waitForEvent("load"), button(enforce, "Switch to Enforce").click()]);
  assert.equal(await readStatus({}), 403);
  await logIn(page, NAME, PASSWORD);
  await button(page, "Switch to Observe").waitFor();
  await close();
});
