// Confirmations, notes, permissions and the details of a config.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, before, test } from "node:test";

import { logIn, open } from "../browser.mjs";
import { button, configUrl, confirm, isDestructive, navigateTo, reviewEdit, tab } from "../config_pages.mjs";
import { startFixture, editor, review, write } from "../user_actions.mjs";
import { PASSWORD, until } from "../server.mjs";

let world;
let server;
const PROD = { namespaceId: "7f3a" };
before(async () => {
  world = await startFixture(3);
  server = world.server;
  await server.request("POST", "/v3/console/core/namespace", { customNamespaceId: "7f3a", namespaceName: "Production" });
});
after(() => world?.end());

test("publishing names the config and namespace, and invalid content looks destructive", async () => {
  await server.publish("named.yaml", "a: 1\n", { type: "yaml", ...PROD });
  const { page, close } = await world.enter(configUrl("named.yaml", "&ns=7f3a"));
  await reviewEdit(page, "named.yaml", "a: 1\na: 2\n");
  const dialog = page.getByRole("dialog", { name: "Publish named.yaml to Production" });
  await dialog.getByText("Invalid YAML at line 2:").waitFor();
  assert.ok(await isDestructive(button(dialog, "Publish")));
  assert.ok((await dialog.boundingBox()).height < 600, "the dialog is sized to its content");
  await close();
});

test("undoing a creation says Delete", async () => {
  await server.publish("created.txt", "new", { type: "text", ...PROD });
  const { page, close } = await world.enter("/console/changes?all=1");
  const row = page.getByRole("row", { name: "created.txt" });
  await row.getByText("Production").waitFor();
  await button(row, "Actions for created.txt").click();
  await button(row, "Delete").click();
  const dialog = page.getByRole("dialog", { name: "Delete created.txt from Production?" });
  assert.ok(await isDestructive(button(dialog, "Delete")));
  await confirm(dialog, "Delete");
  await page.getByText("Deleted created.txt from Production.").waitFor();
  assert.equal(await world.live("created.txt", PROD), null);
  await close();
});

test("a rejected create is never published over the existing config", async () => {
  await server.publish("taken.txt", "existing", { type: "text", desc: "kept" });
  await server.publish("free.txt", "old", { type: "text" });
  const { page, close } = await world.enter("/console/new");
  await page.getByLabel("Data ID").fill("taken.txt");
  await write(page, page.getByRole("textbox", { name: "Content", exact: true }), "rejected");
  await button(page, "Publish").click();
  await page.getByText("taken.txt already exists").waitFor();
  await page.getByRole("link", { name: "Open existing configuration" }).click();
  await editor(page, "taken.txt").getByText("existing").waitFor();
  assert.equal(await button(page, "Review and publish").count(), 0);
  await navigateTo(page, "Configurations");
  await page.getByRole("link", { name: "free.txt" }).click();
  await write(page, editor(page, "free.txt"), "new");
  await navigateTo(page, "Changes");
  await button(page, "Review and publish all 2").click();
  await review(page).getByText("taken.txt is excluded").waitFor();
  await confirm(review(page), "Publish");
  const { content, desc } = await world.live("taken.txt");
  assert.deepEqual([content, desc, (await world.live("free.txt")).content], ["existing", "kept", "new"]);
  await close();
});

test("history shows the revision, author, source address and note of each change", async () => {
  const { page, close } = await world.enter("/console/new");
  const withNote = async (dialog, note, action) => {
    await dialog.getByLabel("Note (optional)").fill(note);
    await confirm(dialog, action);
  };
  await page.getByLabel("Data ID").fill("noted.txt");
  await page.getByLabel("Note (optional)").fill("note on create");
  await write(page, page.getByRole("textbox", { name: "Content", exact: true }), "first");
  await button(page, "Publish").click();
  const dialog = await reviewEdit(page, "noted.txt", "second");
  await dialog.getByLabel("Note (optional)").fill("x".repeat(257));
  assert.ok(await button(dialog, "Publish").isDisabled());
  await withNote(dialog, "<b>note</b> on publish 备注", "Publish");
  await editor(page, "noted.txt").getByText("second").waitFor();
  await write(page, editor(page, "noted.txt"), "third");
  await navigateTo(page, "Changes");
  await button(page, "Review and publish").click();
  await withNote(review(page), "note on batch", "Publish");
  await button(page.getByRole("row", { name: "note on batch" }), "Roll back").click();
  await withNote(review(page), "note on undo", "Roll back");
  await page.getByRole("row", { name: "note on create" }).getByRole("link").click();
  await button(page, "Roll back to this version").click();
  await withNote(review(page), "note on rollback", "Roll back");
  await editor(page, "noted.txt").getByText("first").waitFor();
  await button(page, "Delete").click();
  await withNote(page.getByRole("dialog", { name: "Delete noted.txt from public?" }), "note on delete", "Delete");
  await page.goBack();
  await tab(page, "History").click();
  const notes = ["delete", "rollback", "undo", "batch", "publish 备注", "create"];
  const { records } = JSON.parse(await server.request("GET", "/quorate/v1/history", { dataId: "noted.txt" }));
  for (const [at, note] of notes.entries()) {
    const pattern = new RegExp(`Revision ${records[at].revision}\\D.* on ${note}.*nacos · 127\\.0\\.0\\.1`);
    await page.locator(".history li").nth(at).filter({ hasText: pattern }).waitFor();
  }
  await close();
});

test("a read-only user is offered no changes, and a denied config is shown as denied", async () => {
  await server.publish("readable.txt", "text", { type: "text", appName: "shop", ...PROD });
  await server.publish("secret.txt", "text", { type: "text", ...PROD });
  await server.request("POST", "/v3/auth/user", { username: "reader", password: PASSWORD });
  await server.request("POST", "/v3/auth/role", { role: "readers", username: "reader" });
  await server.request("POST", "/v3/auth/permission", {
    role: "readers",
    resource: "7f3a:*:config/readable*",
    action: "r",
  });
  const { page, close } = await open(world.browser, server.address);
  const assertAbsent = async (...names) => {
    for (const name of names)
      assert.equal(await page.getByRole("main").getByText(name, { exact: true }).count(), 0, name);
  };
  await page.goto("/console/configs?ns=7f3a");
  await logIn(page, "reader", PASSWORD);
  await button(page, "Actions for readable.txt").click();
  await page.getByRole("link", { name: "History" }).waitFor();
  await assertAbsent("Import", "New configuration", "Delete", "Start gray release");
  await page.keyboard.press("Escape");
  await page.getByRole("link", { name: "readable.txt" }).click();
  await page.getByText("Read-only: no write permission").waitFor();
  await page.getByText("shop").waitFor();
  await assertAbsent("Delete", "Duplicate", "Start gray release");
  await navigateTo(page, "Changes");
  await page.getByRole("row", { name: "readable.txt" }).waitFor();
  assert.equal(await page.getByRole("row").getByRole("button").count(), 0);
  await page.goto(configUrl("secret.txt", "&ns=7f3a"));
  await logIn(page, "reader", PASSWORD);
  await page.getByRole("heading", { name: "Permission denied" }).waitFor();
  await close();
});

test("the detail page shows the MD5 and application, and copies and downloads the exact content", async () => {
  const content = "\uFEFFa=1\r\nb=值";
  await server.publish("exact.properties", content, { type: "properties", appName: "billing" });
  const permissions = ["clipboard-read", "clipboard-write"];
  const { page, close } = await world.enter(configUrl("exact.properties"), { permissions });
  await page.getByText((await world.live("exact.properties")).md5).waitFor();
  assert.equal(await page.getByLabel("Application").inputValue(), "billing");
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Download").click()]);
  assert.equal(download.suggestedFilename(), "exact.properties");
  assert.equal(await readFile(await download.path(), "utf8"), content);
  await button(page, "Copy").click();
  await button(page, "Copied").waitFor();
  assert.match(await page.evaluate(() => navigator.clipboard.readText()), /a=1\r?\nb=值$/);
  await close();
});

test("without quorum a config is viewable, read-only and marked as possibly stale", async () => {
  await server.publish("stale.txt", "local copy", { type: "text" });
  const voters = async () =>
    JSON.parse(await server.request("GET", "/quorate/v1/cluster")).members.filter((it) => it.role !== "learner");
  await until("three voters", async () => (await voters()).length === 3);
  const { page, close } = await world.enter("/console/configs?q=stale");
  page.setDefaultTimeout(30_000);
  await page.getByRole("link", { name: "stale.txt" }).waitFor();
  const signal = (name) => server.pids.slice(1).forEach((pid) => process.kill(pid, name));
  signal("SIGSTOP");
  try {
    await page.getByRole("link", { name: "stale.txt" }).click();
    await page.getByText("This is the node's local copy.").waitFor();
    await editor(page, "stale.txt").getByText("local copy").waitFor();
    assert.equal(await editor(page, "stale.txt").getAttribute("aria-readonly"), "true");
    assert.equal(await button(page, "Delete").count(), 0);
    await tab(page, "History").click();
    await editor(page, "stale.txt").last().getByText("local copy").waitFor();
  } finally {
    signal("SIGCONT");
  }
  await button(page, "Delete").waitFor();
  assert.equal(await page.getByText("This is the node's local copy.").count(), 0);
  await close();
});
