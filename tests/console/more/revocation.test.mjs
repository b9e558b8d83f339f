// Password overlaps, the confirmation before clients are disconnected, and the pages that explain a revocation.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { loggedInAs, NARROW } from "../browser.mjs";
import { startProcess } from "../grpc_client.mjs";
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
import { PASSWORD, until } from "../server.mjs";
import { startFixture } from "../user_actions.mjs";

const NEW_PASSWORD = "An0ther!secret";
const ROUTINE = /^Routine change/;
const LEAKED = /^Leaked password/;
const RESTORE_ACCESS = "Give the application a valid credential, or restore its user's permission.";
const RENEW_CREDENTIAL = "Give the application the user's current password or token, or enable the user again.";

let world;
let server;
const processes = [];
before(async () => {
  world = await startFixture();
  server = world.server;
  await server.publish("app.yml", "a: 1", { note: "First version" });
});
after(() => {
  for (const it of processes) it.kill();
  return world?.end();
});

const isCountRequest = ({ pathname }) => pathname === "/quorate/v1/access/clients";
const question = (page, name) => dialog(page, `Disconnect the clients of ${name}?`);
const choose = (form, name) => form.getByRole("radio", { name }).check();
const facts = async (form) => (await form.locator("dd").allInnerTexts()).join(", ");

async function findUser(name) {
  const { users } = JSON.parse(await server.request("GET", "/quorate/v1/access"));
  return users.find((it) => it.name === name);
}

/** Returns a login token, or `undefined` if the password is rejected. */
async function tokenOf(username, password = PASSWORD) {
  const body = new URLSearchParams({ username, password });
  const response = await fetch(`${server.address}/v3/auth/user/login`, { method: "POST", body });
  return response.ok ? (await response.json()).accessToken : undefined;
}

async function countInstances(serviceName) {
  const params = { serviceName, groupName: "DEFAULT_GROUP" };
  return JSON.parse(await server.request("GET", "/nacos/v3/client/ns/instance/list", params)).data.length;
}

/** Starts a process that registers the service `name`. By default, it logs in with the password of the user `name`. */
async function connect(name, { token } = {}) {
  const ip = `10.8.0.${processes.length + 1}`;
  const options = { token: token ?? (await tokenOf(name)), listens: ["app.yml"] };
  processes.push(await startProcess(server, name, ip, options));
}

const createApplicationUser = (name) => createUser(server, name, { "public:*:*": "rw" });

async function openReset(page, name) {
  await selectAction(page, name, "Reset password");
  const form = dialog(page, `Reset password of ${name}`);
  await field(form, "Password").fill(NEW_PASSWORD);
  return form;
}

async function openOwnPassword(page, name, password) {
  await loggedInAs(page, name).click();
  await button(page, "Change password").click();
  const form = dialog(page, "Change password");
  await field(form, "New password").fill(password);
  await field(form, "Confirm new password").fill(password);
  return form;
}

/** Records the requests for counts and the access changes that a page sends. */
function recordRequests(page) {
  const sent = { counts: 0, changes: [] };
  page.on("request", (request) => {
    const url = new URL(request.url());
    if (isCountRequest(url)) sent.counts += 1;
    if (url.pathname === "/quorate/v1/access" && request.method() === "POST") sent.changes.push(request.postDataJSON());
  });
  return sent;
}

test("a password reset needs a choice, and an overlap keeps clients connected without a confirmation", async () => {
  await createApplicationUser("routine");
  await connect("routine");
  const { page, close } = await world.enter("/console/access");
  const sent = recordRequests(page);
  const form = await openReset(page, "routine");
  assert.equal(await form.getByRole("radio", { checked: true }).count(), 0);
  assert.ok(await button(form, "Reset password").isDisabled());
  await choose(form, ROUTINE);
  await submit(form, "Reset password");
  await page.getByText("The old password stays valid until").waitFor();
  assert.ok(await tokenOf("routine"));
  assert.ok(await tokenOf("routine", NEW_PASSWORD));

  await openReset(page, "routine");
  await form.getByLabel("Generate a password").check();
  await choose(form, ROUTINE);
  await field(form, "Overlap").selectOption({ label: "7 days" });
  await submit(form, "Reset password");
  await submit(dialog(page, "Password of routine"), "Done");
  assert.equal(sent.counts, 0);
  assert.deepEqual(sent.changes, [
    { setPassword: { name: "routine", password: NEW_PASSWORD, overlapSeconds: 86_400 } },
    { setPassword: { name: "routine", password: null, overlapSeconds: 604_800 } },
  ]);
  assert.equal(await countInstances("routine"), 1);
  await close();
});

test("a password reset without an overlap shows the affected clients and asks first", async () => {
  await createApplicationUser("leaked");
  await connect("leaked");
  await connect("leaked");
  const { page, close } = await world.enter("/console/access", { viewport: NARROW, bypassCSP: true });
  const sent = recordRequests(page);
  const form = await openReset(page, "leaked");
  await form.getByLabel("Generate a password").check();
  await choose(form, LEAKED);
  await assertAccessible(page);
  await button(form, "Reset password").click();
  const asked = question(page, "leaked");
  await assertConfirmation(asked, "Disconnect and change password", ["cancel and choose an overlap"]);
  assert.equal(await facts(asked), "2, 2");
  await assertAccessible(page);
  // The second click of a double click on the form can hit this button.
  await button(asked, "Disconnect and change password").hover();
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
  await submit(asked, "Cancel");
  assert.deepEqual(sent.changes, []);

  await button(form, "Reset password").click();
  await submit(asked, "Disconnect and change password");
  await submit(dialog(page, "Password of leaked"), "Done");
  assert.equal(await tokenOf("leaked"), undefined);
  await until("the removal of the instances", async () => (await countInstances("leaked")) === 0);
  await close();
});

test("a client with an API token is counted for a disable or delete, but not for a password reset", async () => {
  await createApplicationUser("robot");
  const { secret } = await changeAccess(server, { addToken: { name: "robot", roles: null, seconds: 3600 } });
  await connect("robot", { token: secret });
  const { page, close } = await world.enter("/console/access");
  const form = await openReset(page, "robot");
  await choose(form, LEAKED);
  await submit(form, "Reset password");
  assert.equal(await tokenOf("robot"), undefined);

  const asked = question(page, "robot");
  const remove = dialog(page, "Delete user robot?");
  await selectAction(page, "robot", "Delete user");
  await button(remove, "Delete user").click();
  await assertConfirmation(asked, "Disconnect and delete user", []);
  assert.equal(await facts(asked), "1, 1");
  await page.keyboard.press("Escape");
  await asked.waitFor({ state: "detached" });
  await submit(remove, "Cancel");

  await selectAction(page, "robot", "Disable");
  await button(page, "Disable user").click();
  await assertConfirmation(asked, "Disconnect and disable user", []);
  assert.equal(await facts(asked), "1, 1");
  assert.equal((await findUser("robot")).isDisabled, false);
  await submit(asked, "Disconnect and disable user");
  await page.getByText("Disabled user robot.").waitFor();
  assert.equal((await findUser("robot")).isDisabled, true);
  await close();
});

test("a user without clients is reset, disabled and deleted without a further confirmation", async () => {
  await createUser(server, "idle");
  const { page, close } = await world.enter("/console/access");
  const sent = recordRequests(page);
  const form = await openReset(page, "idle");
  await choose(form, LEAKED);
  await submit(form, "Reset password");
  await selectAction(page, "idle", "Disable");
  await submit(dialog(page, "Disable user idle?"), "Disable user");
  await selectAction(page, "idle", "Delete user");
  await submit(dialog(page, "Delete user idle?"), "Delete user");
  assert.equal(sent.counts, 3);
  assert.equal(await findUser("idle"), undefined);
  await close();
});

const partial = (clients) => (route) => {
  const counts = { clients, instances: 0 };
  return route.fulfill({ json: { all: counts, withPassword: counts, isPartial: true } });
};

for (const [name, condition, respond, warning, shown] of [
  ["partial", "are partial", partial(3), "The counts are incomplete", "At least 3, Unknown"],
  ["zero", "are partial and zero", partial(0), "The counts are incomplete", "Unknown, Unknown"],
  ["failed", "fail to load", (route) => route.fulfill({ status: 500 }), "are unavailable", "Unknown, Unknown"],
  ["slow", "time out", () => undefined, "are unavailable", "Unknown, Unknown"],
]) {
  test(`a delete asks first and stays possible if the counts ${condition}`, async () => {
    await createUser(server, name);
    const { page, close } = await world.enter("/console/access");
    await page.route(isCountRequest, respond);
    await selectAction(page, name, "Delete user");
    await button(dialog(page, `Delete user ${name}?`), "Delete user").click();
    const asked = question(page, name);
    // The console waits for 2 s. The rest is a margin for a busy machine.
    await asked.waitFor({ timeout: 4000 });
    await assertConfirmation(asked, "Disconnect and delete user", [warning]);
    assert.equal(await facts(asked), shown);
    await submit(asked, "Disconnect and delete user");
    await page.getByText(`Deleted user ${name}.`).waitFor();
    await close();
  });
}

test("a delete that is canceled while the counts load is not sent", async () => {
  await createUser(server, "spared");
  const { page, close } = await world.enter("/console/access");
  const sent = recordRequests(page);
  const held = [];
  await page.route(isCountRequest, (route) => held.push(route), { times: 1 });
  await selectAction(page, "spared", "Delete user");
  const remove = dialog(page, "Delete user spared?");
  await button(remove, "Delete user").click();
  const route = await until("the request for the counts", async () => held[0], 10_000);
  await submit(remove, "Cancel");
  await route.continue();
  // A delete would be sent before this change.
  await selectAction(page, "spared", "Disable");
  await submit(dialog(page, "Disable user spared?"), "Disable user");
  assert.deepEqual(sent.changes, [{ setDisabled: { name: "spared", isDisabled: true } }]);
  await close();
});

test("the account menu offers an administrator the overlap, and asks before a change without one", async () => {
  await changeAccess(server, { addUser: { name: "chief", password: PASSWORD, isAdmin: true } });
  const { page, close } = await enterAs(world, "chief", "/console/access");
  await button(page, "Create user").waitFor();
  const form = await openOwnPassword(page, "chief", NEW_PASSWORD);
  assert.ok(await button(form, "Save").isDisabled());
  await choose(form, LEAKED);
  // The console's own session is not a client.
  await submit(form, "Save");
  assert.equal(await tokenOf("chief"), undefined);

  await connect("chief", { token: await tokenOf("chief", NEW_PASSWORD) });
  await openOwnPassword(page, "chief", "A th1rd!secret");
  await choose(form, LEAKED);
  await button(form, "Save").click();
  await submit(question(page, "chief"), "Cancel");
  await choose(form, ROUTINE);
  await submit(form, "Save");
  assert.ok(await tokenOf("chief", NEW_PASSWORD));
  assert.ok(await tokenOf("chief", "A th1rd!secret"));
  await close();
});

test("a user who is not an administrator changes their password without an overlap or a confirmation", async () => {
  await createApplicationUser("member");
  await connect("member");
  const { page, close } = await enterAs(world, "member", "/console/configs");
  await page.getByText("app.yml").waitFor();
  const sent = recordRequests(page);
  const form = await openOwnPassword(page, "member", NEW_PASSWORD);
  assert.equal(await form.getByRole("radio").count(), 0);
  await submit(form, "Save");
  assert.deepEqual(sent, { counts: 0, changes: [] });
  assert.equal(await tokenOf("member"), undefined);
  await close();
});

/** Starts an application that has a caller, and disables its user. */
async function revokeApplication(name) {
  await createApplicationUser(name);
  await connect(name);
  processes.push(await startProcess(server, `${name}-caller`, `10.8.1.${processes.length}`, { calls: [name] }));
  await changeAccess(server, { setDisabled: { name, isDisabled: true } });
  await until("the removal of the instance", async () => (await countInstances(name)) === 0);
}

const red = (scope, text) => scope.locator(".dot.bad", { hasText: text });
const applicationRow = (page, name) =>
  page.getByRole("row").filter({ has: page.getByRole("link", { name, exact: true }) });

test("the client list and the application's page show a revoked credential as a problem", async () => {
  await revokeApplication("orders");
  const { page, close } = await world.enter("/console/clients", { bypassCSP: true });
  await red(applicationRow(page, "orders"), "Credential revoked").waitFor();
  assert.equal(await red(applicationRow(page, "orders-caller"), "Credential revoked").count(), 0);
  await page.getByRole("link", { name: "orders", exact: true }).click();
  await red(page, "The credential of user orders was revoked or has expired.").waitFor();
  await page.getByText(RENEW_CREDENTIAL).waitFor();
  for (const name of ["Processes", "Configurations", "Registration requests"])
    await red(page.getByRole("table", { name, exact: true }), "Credential revoked").waitFor();
  await red(page.getByRole("table", { name: "Services" }), "Down").waitFor();
  await page.getByText("First version").waitFor();
  assert.equal(await page.locator(".page .dot.good").count(), 0);
  const shown = await page.locator(".page").innerText();
  assert.doesNotMatch(shown, /Moved by|Process ended|unknown reason|Connection lost|Crashes in/);
  await assertAccessible(page);
  await button(page, "中文").click();
  await red(page, "用户 orders 的凭据已被吊销或已过期。").waitFor();
  await close();
});

test("the timeline and the overview name a revocation as the cause of an outage", async () => {
  await revokeApplication("billing");
  const { page, close } = await world.enter("/console/service?group=DEFAULT_GROUP&name=billing&tab=events");
  await page.getByRole("row", { name: /Removed.*Credential or permission revoked/ }).waitFor();
  await page.getByRole("alert").getByText(RESTORE_ACCESS).waitFor();
  await page.goto("/console/overview");
  const showAll = page.getByRole("button", { name: /^Show all/ });
  const problem = (text) => page.getByRole("listitem").filter({ hasText: text });
  const outage = problem("Service public/DEFAULT_GROUP/billing is down");
  await outage.getByText("Credential or permission revoked").waitFor({ timeout: 30_000 });
  await outage.getByText(RESTORE_ACCESS).waitFor();
  if (await showAll.isVisible()) await showAll.click();
  await problem("The credential of user billing was revoked").getByText(RENEW_CREDENTIAL).waitFor();
  await close();
});

test("the application pages and Overview name the clients that use an old password", async () => {
  await createApplicationUser("rotating");
  await connect("rotating");
  const { page, close } = await world.enter("/console/clients", { bypassCSP: true });
  await changeAccess(server, { setPassword: { name: "rotating", password: NEW_PASSWORD, overlapSeconds: 40 } });
  await connect("rotating", { token: await tokenOf("rotating", NEW_PASSWORD) });
  const row = page.getByRole("row").filter({ hasText: "rotating" });
  await row.getByText("Using the old password: 1").waitFor();
  await row.getByRole("link", { name: "rotating" }).click();
  await page.getByRole("table", { name: "Processes" }).getByText("Old password expires at").waitFor();
  await assertAccessible(page);

  const isReported = async () => (await server.request("GET", "/quorate/v1/problems")).includes("credential_expiring");
  await until("the last quarter of the overlap", isReported, 40_000);
  await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Overview" }).click();
  // The problems of the earlier tests can fill the collapsed list.
  await page.getByRole("heading", { name: "Overview" }).waitFor();
  await page.locator(".problem-list").waitFor();
  for (const showAll of await page.getByRole("button", { name: /^Show all/ }).all()) await showAll.click();
  await page.getByText("User rotating: Old password expires at").waitFor();
  await button(page, "中文").click();
  await page.getByText("用户 rotating：旧密码将于").waitFor();
  await close();
});
