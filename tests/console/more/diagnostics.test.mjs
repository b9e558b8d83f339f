// Translated syntax errors and warnings, unsaved edits in dialogs, gray releases in the audit log, and phone tabs.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { logIn, NARROW, open } from "../browser.mjs";
import { button, configUrl, confirm } from "../config_pages.mjs";
import { startFixture, review, write } from "../user_actions.mjs";
import { NAME, PASSWORD } from "../server.mjs";

let suite;
before(async () => (suite = await startFixture(3)));
after(() => suite.end());

async function enterInChinese(path) {
  const opened = await open(suite.browser, suite.server.address);
  await opened.page.goto(path);
  await logIn(opened.page, NAME, PASSWORD);
  await opened.page.getByText("中文", { exact: true }).click();
  return opened;
}

test("syntax errors are explained in Chinese", async (t) => {
  const { page, close } = await enterInChinese("/console/new");
  t.after(close);
  for (const [id, content, explanation] of [
    ["a.yaml", "a: 1\n  b: 2", "此处不能使用冒号"],
    ["a.yaml", "a:\n\tb: 1", "请使用空格缩进"],
    ["a.yaml", "a: 1\na: 2", "键重复"],
    ["a.yaml", "a: @version@", "请给值加上引号"],
    ["a.json", '{"a":1,}', "多余的逗号"],
    ["a.json", "[1 2]", "此处应为 `,` 或 `]`"],
    ["a.xml", "<a></b>", "结束标签与开始标签不匹配"],
    ["a.toml", 'a="x', "引号未闭合"],
    ["a.properties", "a=\\u12", "转义序列无效"],
  ]) {
    await page.getByLabel("Data ID").fill(id);
    await write(page, page.locator(".cm-content"), content);
    await page.locator(".alert", { hasText: explanation }).waitFor();
  }
});

test("a publish that validation rules reject is explained in Chinese", async (t) => {
  const { server } = suite;
  await server.request("POST", "/v3/console/core/namespace", { customNamespaceId: "strict", namespaceName: "Strict" });
  const rules = { namespaceId: "strict", groupName: "QUORATE", type: "json" };
  await server.publish("validation.json", '{"wellFormed":["json"]}', rules);
  const { page, close } = await enterInChinese("/console/new?ns=strict");
  t.after(close);
  await page.getByLabel("Data ID").fill("a.json");
  await write(page, page.locator(".cm-content"), "[1 2]");
  await button(page, "发布").click();
  await page.getByText("第 1 行第 4 列有语法错误：此处应为 `,` 或 `]`").waitFor();
});

test("an access warning is in Chinese and stays until it is closed", async (t) => {
  await suite.server.run("role", "grant", "readers", "*:*:*", "r");
  const { page, close } = await enterInChinese("/console/access?tab=roles");
  t.after(close);
  await button(page, "创建角色").click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("角色").fill("Readers");
  await dialog.getByLabel("资源类型").selectOption("cluster");
  await page.clock.install();
  await confirm(dialog, "创建");
  const warning = page.getByText("角色 Readers 与角色 readers 仅大小写不同");
  await warning.waitFor();
  await page.clock.fastForward(15_000);
  await button(page, "创建角色").click();
  await dialog.waitFor();
  assert.equal(await warning.count(), 1);
});

test("Escape asks before it discards edits of a gray version", async (t) => {
  const { server } = suite;
  await server.publish("gray.txt", "current");
  const gray = { dataId: "gray.txt", groupName: "DEFAULT_GROUP", content: "gray" };
  await server.request("POST", "/v3/console/cs/config", gray, { betaIps: "127.0.0.7" });
  const { page, close } = await suite.enter(configUrl("gray.txt"));
  t.after(close);
  const question = page.getByRole("dialog", { name: "Discard your edits?" });
  const editAndEscape = async (content) => {
    await button(page, "Edit").click();
    await write(page, review(page).locator(".cm-content:not([aria-readonly=true])"), content);
    await review(page).getByLabel("Note (optional)").press("Escape");
  };

  await editAndEscape("kept");
  await confirm(question, "Cancel");
  await confirm(review(page), "Update gray release");
  await editAndEscape("discarded");
  await confirm(question, "Discard edits");
  await review(page).waitFor({ state: "detached" });
  const query = { namespace: "public", group: "DEFAULT_GROUP", dataId: "gray.txt", name: "beta" };
  assert.equal(JSON.parse(await server.request("GET", "/quorate/v1/gray/release", query)).content, "kept");
});

test("the audit log distinguishes a stopped gray release from a deleted configuration", async (t) => {
  const { server } = suite;
  await server.publish("audited.txt", "current");
  await server.publish("audited.txt", "gray", { tag: "blue" });
  await server.request("DELETE", "/v3/console/cs/config", {
    dataId: "audited.txt",
    groupName: "DEFAULT_GROUP",
    tag: "blue",
  });
  const { page, close } = await suite.enter("/console/audit?resource=audited.txt");
  t.after(close);
  await page.getByRole("cell", { name: "remove Gray release" }).waitFor();
  await page.getByRole("cell", { name: "publish", exact: true }).waitFor();
});

test("all access tabs are visible on a phone", async (t) => {
  const { page, close } = await suite.enter("/console/access?tab=mode", { viewport: NARROW });
  t.after(close);
  const { x, width } = await page.getByRole("link", { name: "Auth mode and denials" }).boundingBox();
  assert.ok(x + width <= NARROW.width, `the last tab ends at ${x + width} px`);
});
