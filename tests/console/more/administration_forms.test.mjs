// The checks of the integration, access and namespace forms, the status of webhooks, and the audit log's wording.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, test } from "node:test";

import { loginForm, logIn, open } from "../browser.mjs";
import { assertBlocked, assertError } from "../field_errors.mjs";
import {
  assertAccessible,
  button,
  changeAccess,
  createNamespace,
  createUser,
  field,
  postAs,
  postJson,
  selectAction,
  sendJson,
  submit,
} from "../management.mjs";
import { PASSWORD } from "../server.mjs";
import { startFixture } from "../user_actions.mjs";

let status = 200;
/** Receives events, and is also a provider that declares another issuer URL than its own. */
const receiver = createServer((request, response) =>
  response.writeHead(status).end(JSON.stringify({ issuer: "https://login.example", jwks_uri: `${url}/keys` })),
);

let world;
let server;
let url;
before(async () => {
  await once(receiver.listen(0, "127.0.0.1"), "listening");
  url = `http://127.0.0.1:${receiver.address().port}`;
  world = await startFixture();
  server = world.server;
  await createNamespace(server, "billing");
});
after(async () => {
  await world?.end();
  receiver.close();
});

const put = (path, json) => sendJson(server, "PUT", `/quorate/v1/${path}`, json);
const toChinese = (page) => button(page.locator(".top-bar"), "中文").click();

async function openForm(page, action) {
  await button(page, action).click();
  return page.getByRole("dialog");
}

test("the endpoint and webhook forms reject namespaces that would get no events", async () => {
  const { page, close } = await world.enter("/console/integrations", { bypassCSP: true });
  const form = await openForm(page, "Add endpoint");
  await field(form, "Name").fill("checked");
  await field(form, "URL").fill("receiver");
  await field(form, "Namespaces").fill("billing");
  await assertBlocked(form, "Save", [
    ["Namespaces", "orders,billing", /not a list/],
    ["Namespaces", "Billing", /Use the ID billing/],
  ]);
  await button(form, "Save").click();
  await assertError(form, "URL", /^Enter a complete HTTP/);
  await assertAccessible(page);
  await field(form, "URL").fill(url);
  await field(form, "Extra headers (optional)").fill("Host: other");
  await button(form, "Save").click();
  await assertError(form, "Extra headers (optional)", /are reserved/);
  await field(form, "Extra headers (optional)").fill("");
  await submit(form, "Save");
  await assert.rejects(put("endpoints/checked", { url, namespaces: "orders,billing" }), /400/);

  await page.getByRole("row", { name: "checked" }).waitFor();
  await toChinese(page);
  await openForm(page, "添加 Webhook");
  await field(form, "名称").fill("checked");
  await field(form, "消息格式").selectOption("slack");
  await assertBlocked(form, "保存", [["分组", "a,b", /不支持列表/]]);
  await field(form, "命名空间").fill("public");
  await button(form, "保存").click();
  await assertError(form, "命名空间", /该端点不允许此命名空间/);
  await field(form, "命名空间").fill("bill*");
  await submit(form, "保存");
  await close();
});

test("a webhook is active only while a namespace matches it", async () => {
  await put("endpoints/early", { url, namespaces: "future" });
  await put("webhooks/waiting", { endpoint: "early" });
  const { page, close } = await world.enter("/console/integrations");
  const row = page.getByRole("row", { name: "waiting" });
  await row.getByText("Receives no events").waitFor();
  await row.getByText("the filter * and the endpoint's future").waitFor();
  await createNamespace(server, "future");
  await row.getByText("Active").waitFor();
  await close();
});

test("a dead receiver is not active after its events are skipped, until it accepts one", async (context) => {
  await put("endpoints/flaky", { url, namespaces: "public" });
  await put("webhooks/skipped", { endpoint: "flaky" });
  status = 503;
  context.after(() => (status = 200));
  await server.publish("lost.txt", "one");
  const { page, close } = await world.enter("/console/integrations");
  const row = page.getByRole("row", { name: "skipped" });
  await row.getByText("Failing").waitFor();
  await selectAction(page, "skipped", "Skip event");
  await field(page, "Skip all pending events").check();
  await submit(page.getByRole("dialog"), "Skip all pending events");
  await row.getByText("Last event not delivered").waitFor();
  await row.getByText("503").waitFor();
  status = 200;
  await server.publish("lost.txt", "two");
  await row.getByText("Active").waitFor();
  await close();
});

test("the role form rejects ROLE_ADMIN and useless permissions, and only hints about Review", async () => {
  const { page, close } = await world.enter("/console/access?tab=roles");
  const form = await openForm(page, "Create role");
  await field(form, "Role").fill("reviewers");
  await field(form, "Namespace").selectOption("billing");
  await assertBlocked(form, "Create", [
    ["Role", "ROLE_ADMIN", /is reserved/],
    ["Group", "a|b", /Only \* is a wildcard/],
    ["Group", "a,b", /not a list/],
  ]);
  const grant = { role: "ROLE_ADMIN", resource: "billing:*:*", action: "r" };
  await assert.rejects(changeAccess(server, { grant }), /is reserved/);
  await field(form, "Resource type").selectOption("custom");
  await field(form, "Pattern").fill("billing");
  await button(form, "Create").click();
  await assertError(form, "Pattern", /^This pattern matches nothing/);

  await field(form, "Review").check();
  await field(form, "Resource type").selectOption("cluster");
  await form.getByText("do not apply here").waitFor();
  assert.ok(await button(form, "Create").isDisabled());
  await field(form, "Resource type").selectOption("all");
  const hint = form.getByText("A reviewer also needs Read");
  assert.equal(await hint.count(), 0);
  await field(form, "Read").uncheck();
  await hint.waitFor();
  await submit(form, "Create");

  await server.request("POST", "/nacos/v3/auth/permission", grant);
  await page.reload();
  await button(page.getByRole("row", { name: "ROLE_ADMIN" }), "Delete role").click();
  await submit(form, "Delete role");
  await page.getByRole("row", { name: "ROLE_ADMIN" }).waitFor({ state: "detached" });
  await close();
});

test("the user, token and provider forms explain mistakes in Chinese", async () => {
  await createUser(server, "member", { "billing:*:*": "r" });
  const { page, close } = await world.enter("/console/access");
  await toChinese(page);
  const form = await openForm(page, "创建用户");
  await field(form, "用户名").fill("new-user");
  await field(form, "密码").fill(PASSWORD);
  await assertBlocked(form, "创建", [["用户名", "anonymous", /保留名称/]]);
  await submit(form, "创建");

  await page.goto("/console/tokens");
  await openForm(page, "创建令牌");
  await form.getByText("还需填写：用户").waitFor();

  await page.goto("/console/access");
  await page.getByRole("link", { name: "身份提供商" }).click();
  await openForm(page, "添加身份提供商");
  await field(form, "名称").fill("sso");
  await field(form, "客户端 ID").fill("console");
  await field(form, "Issuer URL").fill(url);
  await field(form, "member").check();
  await form.locator(".key-value-row input").fill("groups");
  await form.getByText("还需填写：必需的声明").waitFor();
  await form.locator(".key-value-row textarea").fill("shop");
  await assertBlocked(form, "创建", [
    ["名称", "single sign-on", /空白字符/],
    ["Issuer URL", "login.example", /https:\/\//],
    ["Issuer URL", "http://login.example", /https:\/\//],
    ["附加 scope", "email,groups", /以空格分隔/],
  ]);
  await button(form, "创建").click();
  await assertError(form, "Issuer URL", /应为 https:\/\/login\.example$/);
  await close();
});

test("the namespace form explains mistakes at their fields", async () => {
  const { page, close } = await world.enter("/console/namespaces");
  const form = await openForm(page, "New namespace");
  await field(form, "Name").fill("Research");
  await field(form, "ID").fill("research");
  await assertBlocked(form, "Create", [
    ["Name", "R&D", /Do not use/],
    ["ID", "r and d", /only ASCII letters/],
    ["ID", "a".repeat(65), /at most 64/],
    ["ID", "billing", /already exists/],
    ["Description", "a".repeat(257), /at most 256/],
  ]);
  await field(form, "ID").fill("a".repeat(64));
  await field(form, "Description").fill("研".repeat(256));
  await submit(form, "Create");
  await close();
});

test("a blocked login says so, and a wrong password does not", async () => {
  await createUser(server, "guessed");
  const { page, close } = await open(world.browser, server.address);
  await page.goto("/console/");
  await logIn(page, "guessed", "wrong");
  await loginForm(page).getByText("Incorrect username or password.").waitFor();
  for (let attempt = 0; attempt < 10; attempt++) {
    await assert.rejects(server.request("POST", "/v3/auth/user/login", { username: "guessed", password: attempt }));
  }
  await logIn(page, "guessed", PASSWORD);
  await loginForm(page).getByText("Too many wrong passwords.").waitFor();
  await close();
});

test("the audit log names and finds approvals, freezes, instance changes and revocations", async () => {
  const namespace = "audited";
  await createNamespace(server, namespace);
  await createUser(server, "approver", { "audited:*:*": "rv" });
  const rules = { namespaceId: namespace, groupName: "QUORATE", type: "json" };
  await server.publish("policy.json", '{"rules": [{"approvals": 1, "freeze": true}]}', rules);
  const publish = { namespace, group: "G", dataId: "approved.txt", content: "a" };
  const { id } = await postJson(server, "/quorate/v1/rollouts", { changes: [{ publish }] });
  await postAs(server, "approver", `/quorate/v1/rollouts/${id}/approve`, {});
  await postJson(server, "/quorate/v1/freezes", { namespace, durationMs: 3_600_000 });
  const instance = { serviceName: "weighted", ip: "127.0.0.1", port: 80 };
  await server.request("POST", "/nacos/v1/ns/instance", instance);
  await server.request("PUT", "/v3/console/ns/instance", { ...instance, weight: 3 });
  await changeAccess(server, { addToken: { name: "approver", roles: null, seconds: 3600 } });
  const { tokens } = await sendJson(server, "GET", "/quorate/v1/access");
  await changeAccess(server, { revokeToken: { id: tokens.find((it) => it.name === "approver").id } });

  const records = [
    { en: "rollout approve", zh: "批准发布单", part: "批准", resource: "approved.txt" },
    { en: "policy freeze", zh: "封网", part: "封网", resource: namespace },
    { en: "instance update", zh: "更新实例", part: "实例", resource: "weighted" },
    { en: "token revoke", zh: "吊销令牌", part: "令牌", resource: "approver" },
  ];
  const { page, close } = await world.enter("/console/audit");
  for (const language of ["en", "zh"]) {
    if (language === "zh") await toChinese(page);
    for (const { resource, part, [language]: name } of records) {
      const action = language === "zh" ? part : name;
      await page.goto(`/console/audit?${new URLSearchParams({ action, resource })}`);
      const row = page.getByRole("row").filter({ has: page.getByRole("cell", { name, exact: true }) });
      assert.doesNotMatch(await row.first().innerText(), /\/quorate\/|\/v3\/|[{}]/);
      assert.equal(await page.getByRole("cell", { name: /^(login|登录)$/ }).count(), 0);
    }
  }
  await close();
});

test("the resource filter tells approvals apart by config, and revocations by user", async () => {
  const namespace = "filtered";
  await createNamespace(server, namespace);
  const rules = { namespaceId: namespace, groupName: "QUORATE", type: "json" };
  await server.publish("policy.json", '{"rules": [{"approvals": 1}]}', rules);
  for (const name of ["wanted", "other"]) {
    await createUser(server, name, { "filtered:*:*": "rv" });
    const publish = { namespace, group: "G", dataId: `${name}.txt`, content: "a" };
    const { id } = await postJson(server, "/quorate/v1/rollouts", { changes: [{ publish }] });
    await postAs(server, name, `/quorate/v1/rollouts/${id}/approve`, {});
    await changeAccess(server, { addToken: { name, roles: null, seconds: 3600 } });
    const { tokens } = await sendJson(server, "GET", "/quorate/v1/access");
    await changeAccess(server, { revokeToken: { id: tokens.find((it) => it.name === name).id } });
  }
  const { page, close } = await world.enter("/console/audit");
  const rows = (resource) => page.getByRole("row").filter({ has: page.locator("td.grow", { hasText: resource }) });
  for (const action of ["rollout approve", "token revoke"]) {
    await page.goto(`/console/audit?${new URLSearchParams({ action })}`);
    await rows("other").waitFor();
    await field(page, "Resource").fill("wanted");
    await rows("other").waitFor({ state: "detached" });
    await rows("wanted").getByRole("cell", { name: action, exact: true }).waitFor();
  }
  await close();
});

test("the audit log shows a repeated login before the removal of its user", async () => {
  await createUser(server, "leaver");
  for (let count = 0; count < 2; count++) {
    await server.request("POST", "/v3/auth/user/login", { username: "leaver", password: PASSWORD });
  }
  await changeAccess(server, { removeUser: { name: "leaver" } });
  const { page, close } = await world.enter("/console/audit");
  const rows = page.getByRole("row").filter({ hasText: "leaver" });
  await rows.filter({ hasText: "user remove" }).waitFor();
  const actions = await rows.locator(".audit-action").allInnerTexts();
  // The newest record is first.
  assert.deepEqual(actions.map((it) => it.trim()), ["user remove", "login", "login", "user add"]);
  await close();
});
