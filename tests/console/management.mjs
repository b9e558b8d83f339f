// Helpers for the journeys of the service, access control and operations pages.

import assert from "node:assert/strict";

import { accessibilityViolations, logIn, open } from "./browser.mjs";
import { PASSWORD, until } from "./server.mjs";

export const button = (scope, name) => scope.getByRole("button", { name, exact: true });
export const field = (scope, name) => scope.getByLabel(name, { exact: true });
export const dialog = (page, name) => page.getByRole("dialog", { name, exact: true });

/** Submits a dialog and waits until it closes. */
export async function submit(form, action) {
  await button(form, action).click();
  await form.waitFor({ state: "detached" });
}

/** Selects an action from the menu of a row. */
export async function selectAction(page, rowName, action) {
  await button(page, `Actions for ${rowName}`).click();
  await button(page.locator(":popover-open"), action).click();
}

/** Asserts that a confirmation shows the texts and has a destructive button. */
export async function assertConfirmation(form, action, texts) {
  assert.match(await button(form, action).getAttribute("class"), /\bdanger\b/);
  const shown = await form.innerText();
  for (const text of texts) assert.ok(shown.includes(text), `${text} is missing from: ${shown}`);
}

/** Asserts that the page has no accessibility violations and does not scroll horizontally. */
export async function assertAccessible(page) {
  assert.deepEqual(await accessibilityViolations(page), []);
  const overflow = await page.locator(".page").evaluate((it) => it.scrollWidth - it.clientWidth);
  assert.equal(overflow, 0);
}

/** Sends a JSON request, by default as the administrator. It must succeed. */
export async function sendJson(server, method, path, json, token) {
  const headers = { Authorization: `Bearer ${token ?? (await server.logIn())}`, "Content-Type": "application/json" };
  const response = await fetch(server.address + path, { method, headers, body: JSON.stringify(json) });
  assert.ok(response.ok, `${path}: ${response.status} ${await response.clone().text()}`);
  return response.json();
}

export const postJson = (server, path, json) => sendJson(server, "POST", path, json);

/** Sends a JSON request as a user from `createUser`. */
export async function postAs(server, username, path, json) {
  const login = await server.request("POST", "/v3/auth/user/login", { username, password: PASSWORD });
  return sendJson(server, "POST", path, json, JSON.parse(login).accessToken);
}

/** Waits until all nodes are voters. */
export async function waitForVoters(server) {
  const status = async () => JSON.parse(await server.request("GET", "/quorate/v1/status"));
  await until("all voters", async () => (await status()).reachableVoters === server.addresses.length);
}

export const createNamespace = (server, id) =>
  server.request("POST", "/v3/console/core/namespace", { customNamespaceId: id, namespaceName: id });

/** Returns the audit records of one action, from all nodes. */
export async function auditRecords(server, action) {
  const { records } = JSON.parse(await server.request("GET", "/quorate/v1/audit", { action }));
  return records;
}

export const changeAccess = (server, change) => postJson(server, "/quorate/v1/access", change);

/** Creates a user and a role of the same name with the permissions, given as actions by resource. */
export async function createUser(server, name, permissions = {}) {
  await changeAccess(server, { addUser: { name, password: PASSWORD } });
  for (const [resource, action] of Object.entries(permissions)) {
    await changeAccess(server, { grant: { role: name, resource, action } });
  }
  if (Object.keys(permissions).length > 0) await changeAccess(server, { bind: { role: name, name } });
}

/** Opens a console page as a user from `createUser`. */
export async function enterAs({ browser, server }, name, path, options) {
  const opened = await open(browser, server.address, options);
  await opened.page.goto(path);
  await logIn(opened.page, name, PASSWORD);
  return opened;
}
