// The login session across reloads and tabs, Nacos bookmarks, and translated server errors.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { accessibilityViolations, launch, loggedInAs, loginForm, logIn, logOut, open } from "../browser.mjs";
import { NAME, PASSWORD, start, until } from "../server.mjs";

let [browser, server] = [];

async function addUser(username) {
  await server.request("POST", "/v3/auth/user", { username, password: PASSWORD });
  await server.request("POST", "/v3/auth/role", { username, role: "writers" });
}

before(async () => {
  [browser, server] = await Promise.all([launch(), start(3)]);
  await server.request("POST", "/v3/console/core/namespace", { customNamespaceId: "prod", namespaceName: "Production" });
  await server.publish("orders.yaml", "port: 1\n", { namespaceId: "prod", groupName: "SHOP", type: "yaml" });
  await Promise.all(["ann", "bob", "eve"].map(addUser));
  await server.request("POST", "/v3/auth/permission", { role: "writers", resource: "prod:*:*", action: "rw" });
});
after(async () => {
  await browser?.close();
  await server?.stop();
});

/** Returns the status of a request that replays a cookie outside the browser. */
async function replay(address, { name, value }, user) {
  const headers = { Cookie: `${name}=${value}`, "Quorate-Console": `prefix=&user=${user}` };
  return (await fetch(`${address}/quorate/v1/me`, { headers })).status;
}

test("the login survives a reload, a new tab and a change of node, until logout", async () => {
  const { page, close } = await open(browser, server.address, { others: server.addresses });
  await page.goto("/console/configs?ns=prod");
  await loginForm(page).waitFor();
  assert.deepEqual(await accessibilityViolations(page), []);
  await logIn(page, NAME, PASSWORD);
  await page.getByRole("link", { name: "orders.yaml" }).waitFor();
  await page.reload();
  await page.getByRole("link", { name: "orders.yaml" }).waitFor();
  const tab = await page.context().newPage();
  for (const address of server.addresses.toReversed()) {
    await tab.goto(`${address}/console/configs?ns=prod`);
    await tab.getByRole("link", { name: "orders.yaml" }).waitFor();
  }
  const [cookie, ...more] = await page.context().cookies();
  assert.deepEqual([cookie.httpOnly, cookie.sameSite, cookie.secure, more], [true, "Strict", false, []]);
  const visible = await page.evaluate(() => document.cookie + JSON.stringify([localStorage, sessionStorage]));
  assert.ok(!visible.includes(cookie.value) && !visible.includes("eyJ"), visible);
  assert.equal(await replay(server.addresses[2], cookie, NAME), 200);

  await logOut(page);
  await loginForm(tab).waitFor();
  assert.equal(await tab.getByText("orders.yaml").count(), 0);
  assert.deepEqual(await page.context().cookies(), []);
  for (const address of server.addresses) {
    await until("the logout", async () => (await replay(address, cookie, NAME)) === 403);
  }
  await logIn(tab, "ann", PASSWORD);
  await loggedInAs(page, "ann").waitFor();
  await close();
});

test("a tab never writes as a user who logged in elsewhere", async () => {
  const { page, close } = await open(browser, server.address);
  await page.goto("/console/configs?ns=prod");
  await logIn(page, "ann", PASSWORD);
  await loggedInAs(page, "ann").click();
  await page.getByRole("button", { name: "Change password" }).click();
  await page.getByLabel("New password", { exact: true }).fill("An0ther secret");
  await page.getByLabel("Confirm new password").fill("An0ther secret");
  // Replace the cookie just before the write is sent, as a login on another node's port does.
  const headers = { "Quorate-Console": "prefix=", Origin: server.address };
  await page.route("**/v3/auth/user", async (route) => {
    await page.request.post("/quorate/v1/session", { headers, data: { username: NAME, password: PASSWORD } });
    const { cookie: _replaced, ...sent } = route.request().headers();
    const response = await page.request.fetch(route.request(), { headers: sent });
    await route.fulfill({ response });
  });
  const answered = page.waitForResponse("**/v3/auth/user");
  await page.getByRole("dialog").getByRole("button", { name: "Save" }).click();
  assert.equal((await answered).headers()["quorate-error"], "unauthenticated");
  await loggedInAs(page, NAME).waitFor();
  assert.equal(await page.getByRole("dialog").count(), 0, "the previous user's dialog is closed");
  await server.request("POST", "/v3/auth/user/login", { username: "ann", password: PASSWORD });
  await close();
});

test("a password change by an administrator ends the session and keeps the page", async () => {
  const { page, close } = await open(browser, server.address);
  await page.goto("/console/configs?ns=prod");
  await logIn(page, "bob", PASSWORD);
  await page.getByRole("link", { name: "orders.yaml" }).waitFor();
  await server.request("PUT", "/v3/auth/user", { username: "bob", newPassword: "An0ther secret" });
  await page.getByRole("dialog").getByText("Your session has ended").waitFor();
  await logIn(page, "bob", PASSWORD);
  await page.getByText("Incorrect username or password.").waitFor();
  await logIn(page, "bob", "An0ther secret");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  await page.getByRole("link", { name: "orders.yaml" }).click();
  await page.getByText("port: 1").waitFor();
  await close();
});

test("Nacos bookmarks open the matching page and namespace, also through the login", async () => {
  const { page, close } = await open(browser, server.address);
  await page.goto("/nacos/#/configurationManagement?dataId=&group=&appName=&namespace=prod&pageNo=1");
  await logIn(page, NAME, PASSWORD);
  await page.getByRole("link", { name: "orders.yaml" }).waitFor();
  assert.equal(page.url(), `${server.address}/console/configs?ns=prod`);
  const key = "serverId=center&dataId=orders.yaml&group=SHOP&namespace=prod";
  const config = "config?ns=prod&group=SHOP&id=orders.yaml";
  for (const [bookmark, expected] of [
    [`/nacos/index.html#/configdetail?${key}`, config],
    [`/nacos#/configeditor?${key}`, config],
    [`/nacos/#/historyRollback?${key}`, `${config}&tab=history`],
    ["/nacos/#/historyRollback?dataId=&group=&namespace=prod", "changes?ns=prod"],
    [`/nacos/#/listeningToQuery?${key}`, `${config}&tab=clients`],
    ["/nacos/#/listeningToQuery?namespace=prod", "client?ns=prod"],
    ["/nacos/#/serviceManagement?namespace=prod&serviceNameParam=ord", "services?ns=prod&q=ord"],
    ["/nacos/#/serviceDetail?name=a%26b&groupName=SHOP&namespace=prod", "service?ns=prod&group=SHOP&name=a%26b"],
    ["/nacos/#/namespace?namespace=undefined", "namespaces"],
    ["/nacos/#/clusterManagement", "cluster"],
    ["/nacos/#/userManagement", "access"],
    ["/nacos/#/login", ""],
  ]) {
    await page.goto(bookmark, { waitUntil: "commit" });
    await loggedInAs(page, NAME).waitFor();
    assert.equal(page.url(), `${server.address}/console/${expected}`, bookmark);
  }
  await close();
});

test("server errors are translated by their code", async () => {
  const { page, close } = await open(browser, server.address, { locale: "zh-CN" });
  await page.goto("/console/namespaces");
  await page.getByLabel("用户名").fill(NAME);
  for (const password of ["wrong", PASSWORD]) {
    await page.getByLabel("密码").fill(password);
    await page.getByRole("button", { name: "登录", exact: true }).click();
    if (password !== PASSWORD) await page.getByText("用户名或密码错误。").waitFor();
  }
  await page.getByRole("button", { name: /新建命名空间|创建命名空间/ }).first().click();
  const dialog = page.getByRole("dialog");
  for (const at of [0, 1]) await dialog.getByRole("textbox").nth(at).fill("stage");
  // Another user creates the namespace first.
  await page.route("**/v3/console/core/namespace", async (route) => {
    await server.request("POST", "/v3/console/core/namespace", { customNamespaceId: "stage", namespaceName: "stage" });
    await route.continue();
  });
  await dialog.locator("button[type=submit]").click();
  await dialog.getByText("该命名空间 ID 已存在。").waitFor();
  // A code of a later release shows the server's text.
  const later = { status: 400, headers: { "Quorate-Error": "later" }, json: { error: "a new kind of failure" } };
  await page.route("**/v3/console/core/namespace", (route) => route.fulfill(later));
  await dialog.getByRole("textbox").nth(1).fill("other");
  await dialog.locator("button[type=submit]").click();
  await dialog.getByText("a new kind of failure").waitFor();
  await close();
});

test("without quorum the session continues, and logout says that it is not revoked", async (context) => {
  const { page, close } = await open(browser, server.address);
  await page.goto("/console/configs?ns=prod");
  await logIn(page, "eve", PASSWORD);
  await loggedInAs(page, "eve").waitFor();
  const signal = (name) => server.pids.slice(1).forEach((pid) => process.kill(pid, name));
  signal("SIGSTOP");
  context.after(() => signal("SIGCONT"));
  await until("the loss of quorum", async () => !(await fetch(`${server.address}/v3/console/health/readiness`)).ok);
  await page.reload();
  await loggedInAs(page, "eve").waitFor();
  await logOut(page);
  await page.getByText("the cluster could not revoke the session").waitFor();
  assert.deepEqual(await page.context().cookies(), []);
  await close();
});
