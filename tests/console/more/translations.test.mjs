// The Chinese console translates the server's errors and audit actions.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { assertAccessible, button, field, sendJson } from "../management.mjs";
import { startFixture } from "../user_actions.mjs";

let world;
let server;
before(async () => {
  world = await startFixture();
  server = world.server;
});
after(() => world?.end());

async function enterInChinese(place) {
  const opened = await world.enter(place, { bypassCSP: true });
  await button(opened.page.locator(".top-bar"), "中文").click();
  return opened;
}

test("a restore on a new cluster offers the earliest time, and explains an invalid revision", async () => {
  const { page, close } = await enterInChinese("/console/restore");
  await button(page, "预览").click();
  await page.getByText("历史记录始于").waitFor();
  await assertAccessible(page);
  await button(page, "使用最早可用的时间").click();
  await page.locator("p[role=status]").waitFor();
  const earliest = page.url();
  await button(page, "预览").click();
  assert.equal(page.url(), earliest);
  await page.goto("/console/restore?revision=999999");
  await page.getByText("该版本号不存在").waitFor();
  await close();
});

test("webhook errors are translated", async () => {
  // This listener closes each connection without a response.
  const url = `http://127.0.0.1:${server.ports[0]}/`;
  await sendJson(server, "PUT", "/quorate/v1/endpoints/receiver", { url, namespaces: "*" });
  await sendJson(server, "PUT", "/quorate/v1/webhooks/hook", { endpoint: "receiver" });
  await server.publish("watched.txt", "one");
  const { page, close } = await enterInChinese("/console/integrations");
  await page.getByRole("cell", { name: "接收方的响应不完整" }).waitFor();
  await button(page, "测试").click();
  await page.getByText("测试事件：接收方的响应不完整").waitFor();
  await button(page.getByRole("region", { name: "端点" }), "编辑").click();
  await field(page, "URL").fill("receiver");
  await button(page, "保存").click();
  await page.getByText("请输入完整的 http://").waitFor();
  await close();
});

test("a missing rollout is explained in both languages", async () => {
  const { page, close } = await world.enter("/console/rollout?rollout=4711");
  await page.getByText("Rollout #4711 does not exist or is no longer retained.").waitFor();
  await button(page.locator(".top-bar"), "中文").click();
  await page.reload();
  await page.getByText("发布单 #4711 不存在或已被清理。").waitFor();
  await close();
});

test("audit actions are translated, also in the filter", async () => {
  const { page, close } = await enterInChinese("/console/audit");
  const action = (name) => page.getByRole("cell", { name, exact: true }).first();
  await action("创建用户").waitFor();
  await assertAccessible(page);
  await field(page, "动作").fill("登录");
  await action("创建用户").waitFor({ state: "detached" });
  await action("登录").waitFor();
  await close();
});
