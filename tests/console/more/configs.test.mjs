// Editing, comparing and restoring one config.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { logIn, NARROW } from "../browser.mjs";
import { startFixture, editor, review, write } from "../user_actions.mjs";
import { NAME, PASSWORD } from "../server.mjs";

let world;
before(async () => (world = await startFixture()));
after(() => world?.end());

test("publish and delete do not silently override a concurrent change", async () => {
  const address = "/console/config?group=DEFAULT_GROUP&id=both.txt";
  await world.server.publish("both.txt", "old", { type: "text", desc: "old" });
  const { page, close } = await world.enter(address);
  await write(page, editor(page, "both.txt"), "mine");
  await page.getByRole("button", { name: "Review and publish" }).click();
  const dialog = review(page);
  await dialog.getByText("mine").waitFor();
  await world.server.publish("both.txt", "old", { type: "text", desc: "theirs" });
  await dialog.getByRole("button", { name: "Publish" }).click();
  await dialog.getByText("both.txt changed during your review").waitFor();
  await dialog.getByRole("button", { name: "Publish" }).click();
  await dialog.waitFor({ state: "detached" });
  const { content, desc } = await world.live("both.txt");
  assert.deepEqual([content, desc], ["mine", "theirs"]);

  await page.getByRole("button", { name: "Delete" }).click();
  const confirmation = page.getByRole("dialog", { name: "Delete both.txt from public?" });
  await world.server.publish("both.txt", "newer", { type: "text" });
  await confirmation.getByRole("button", { name: "Delete" }).click();
  await confirmation.getByText("Nothing was deleted").waitFor();
  assert.equal((await world.live("both.txt")).content, "newer");
  await confirmation.getByRole("button", { name: "Cancel" }).click();

  await editor(page, "both.txt").getByText("newer").waitFor();
  await write(page, editor(page, "both.txt"), "mine again");
  await page.getByRole("button", { name: "Review and publish" }).click();
  await dialog.getByText("mine again").waitFor();
  await world.server.request("DELETE", "/v3/console/cs/config", { dataId: "both.txt", groupName: "DEFAULT_GROUP" });
  await dialog.getByRole("button", { name: "Publish" }).click();
  await dialog.getByText("This configuration has been deleted").waitFor();
  assert.equal(await world.live("both.txt"), null);
  await close();
});

test("restoring a version restores its data key and application", async () => {
  const of = (key) => ({ type: "text", appName: `app ${key}`, encryptedDataKey: key, use: `use ${key}` });
  await world.server.publish("cipher-a", "first", of("1"));
  await world.server.publish("cipher-a", "second", of("2"));
  const { page, close } = await world.enter("/console/config?group=DEFAULT_GROUP&id=cipher-a&tab=history");
  await page.getByRole("button", { name: /^Revision \d+ Created/ }).click();
  await page.getByRole("button", { name: "Roll back to this version" }).click();
  const dialog = review(page);
  await dialog.getByRole("button", { name: "Roll back" }).click();
  await dialog.waitFor({ state: "detached" });
  const { content, appName, encryptedDataKey, use } = await world.live("cipher-a");
  assert.deepEqual([content, appName, encryptedDataKey, use], ["first", "app 1", "1", "use 1"]);
  await close();
});

test("edits in the review dialog survive a screen rotation", async () => {
  await world.server.publish("turned.txt", "old", { type: "text" });
  const { page, close } = await world.enter("/console/config?group=DEFAULT_GROUP&id=turned.txt");
  await write(page, editor(page, "turned.txt"), "mine");
  await page.getByRole("button", { name: "Review and publish" }).click();
  const dialog = review(page);
  await dialog.getByText("mine").click();
  await page.keyboard.press("End");
  await page.keyboard.type(" too");
  await page.setViewportSize(NARROW);
  await dialog.locator(".cm-merge-revert").waitFor({ state: "detached" });
  await dialog.getByText("mine too").waitFor();
  await close();
});

test("pasting preserves the content's line endings", async () => {
  await world.server.publish("windows.txt", "a\r\nb\r\n", { type: "text" });
  const { page, close } = await world.enter("/console/config?group=DEFAULT_GROUP&id=windows.txt");
  await write(page, editor(page, "windows.txt"), "a\nb\nc\n");
  await page.getByRole("button", { name: "Review and publish" }).click();
  const dialog = review(page);
  await dialog.getByRole("button", { name: "Publish" }).click();
  await dialog.waitFor({ state: "detached" });
  assert.equal((await world.live("windows.txt")).content, "a\r\nb\r\nc\r\n");
  await close();
});

test("a new config's draft keeps its own target", async () => {
  const { page, close } = await world.enter("/console/new");
  await page.getByLabel("Data ID").fill("begun.txt");
  await page.getByLabel("Group").fill("SHOP");
  await write(page, page.getByRole("textbox", { name: "Content", exact: true }), "for");
  // Ctrl+S does not interrupt editing.
  await page.keyboard.press("Control+s");
  await page.keyboard.type(" begun");
  // A second new config starts empty and does not replace the first draft.
  await page.goto("/console/new?id=other.txt");
  await logIn(page, NAME, PASSWORD);
  await page.getByRole("textbox", { name: "Content", exact: true }).waitFor();
  assert.equal(await page.getByText("for begun").count(), 0);
  await page.goto("/console/new");
  await logIn(page, NAME, PASSWORD);
  await page.getByText("for begun").waitFor();
  assert.equal(await page.getByLabel("Group").inputValue(), "SHOP");
  await page.getByRole("button", { name: "Publish" }).click();
  await page.getByText(/^Published \S+ to /).waitFor();
  const params = { dataId: "begun.txt", groupName: "SHOP" };
  assert.equal(
    JSON.parse(await world.server.request("GET", "/v3/console/cs/config", params)).data.content,
    "for begun",
  );
  await close();
});

test("the version before the oldest history record can be restored", async () => {
  await world.server.publish("aged.txt", "of last year", { type: "text" });
  await world.server.publish("aged.txt", "of today", { type: "text" });
  const { page, close } = await world.enter("/console/configs");
  // Simulate expiry of the first history record.
  await page.route("**/quorate/v1/history?*", async (route) => {
    const response = await route.fetch();
    const { records, next } = await response.json();
    await route.fulfill({ response, json: { records: records.filter((it) => it.operation !== "create"), next } });
  });
  await page.getByRole("link", { name: "aged.txt" }).click();
  await page.locator(".tabs").getByRole("link", { name: "History" }).click();
  await page.getByRole("button", { name: "Earlier version" }).click();
  await page.getByRole("button", { name: "Roll back to this version" }).click();
  const dialog = review(page);
  await dialog.getByRole("button", { name: "Roll back" }).click();
  await dialog.waitFor({ state: "detached" });
  assert.equal((await world.live("aged.txt")).content, "of last year");
  await close();
});

test("any two versions can be compared", async () => {
  for (const content of ["first", "second", "third", "fourth"]) {
    await world.server.publish("compared.txt", content, { type: "text" });
  }
  const { page, close } = await world.enter("/console/config?group=DEFAULT_GROUP&id=compared.txt&tab=history");
  await page
    .getByRole("button", { name: /^Revision \d+ Updated/ })
    .nth(1)
    .click();
  const versions = editor(page, "compared.txt");
  const shown = async (...texts) => {
    for (const [at, text] of texts.entries()) await versions.nth(at).getByText(text, { exact: true }).waitFor();
  };
  await shown("second", "third");
  const compareWith = page.getByRole("combobox", { name: "Compare with" });
  await compareWith.selectOption({ label: "Current version" });
  await shown("fourth", "third");
  const oldest = await compareWith.locator("option").last().textContent();
  await compareWith.selectOption({ label: oldest });
  await shown("first", "third");
  // The keyboard focus is preserved.
  await compareWith.focus();
  await page.keyboard.press("Home");
  await shown("second", "third");
  assert.ok(await compareWith.evaluate((element) => element === document.activeElement));
  await compareWith.selectOption({ label: oldest });
  await page
    .getByRole("button", { name: /^Revision \d+ Updated/ })
    .first()
    .click();
  await shown("first", "fourth");
  await close();
});

test("navigating back cancels a pending namespace switch", async () => {
  const elsewhere = { customNamespaceId: "elsewhere", namespaceName: "elsewhere" };
  await world.server.request("POST", "/v3/console/core/namespace", elsewhere);
  await world.server.publish("pending.txt", "old", { type: "text" });
  const { page, close } = await world.enter("/console/configs?q=pending");
  await page.getByRole("link", { name: "pending.txt" }).click();
  await write(page, editor(page, "pending.txt"), "a draft");
  await page.getByRole("combobox", { name: "Namespace" }).selectOption("elsewhere");
  const confirmation = page.getByRole("dialog", { name: "Leave your draft of pending.txt?" });
  await confirmation.waitFor();
  await page.goBack();
  await confirmation.waitFor({ state: "detached" });
  await page.getByRole("link", { name: "pending.txt" }).click();
  await editor(page, "pending.txt").getByText("a draft").waitFor();
  assert.equal(await confirmation.count(), 0);
  await close();
});

test("reviewing an old version does not replace the draft", async () => {
  await world.server.publish("left.txt", "first", { type: "text" });
  await world.server.publish("left.txt", "second", { type: "text" });
  const { page, close } = await world.enter("/console/config?group=DEFAULT_GROUP&id=left.txt&tab=history");
  await page.getByRole("button", { name: /^Revision \d+ Created/ }).click();
  await page.getByRole("button", { name: "Roll back to this version" }).click();
  const dialog = review(page);
  await dialog.getByText("first").waitFor();
  await page.keyboard.press("Escape");
  await dialog.waitFor({ state: "detached" });
  await page.getByRole("link", { name: "Content", exact: true }).click();
  await write(page, editor(page, "left.txt"), "third");
  await page.getByRole("button", { name: "Review and publish" }).click();
  await dialog.getByRole("button", { name: "Publish" }).click();
  await dialog.waitFor({ state: "detached" });
  assert.equal((await world.live("left.txt")).content, "third");
  await close();
});

test("a different user inherits neither drafts nor pending requests", async () => {
  const addUser = { name: "next", password: PASSWORD, isAdmin: true };
  const headers = { Authorization: `Bearer ${await world.server.logIn()}`, "Content-Type": "application/json" };
  const body = JSON.stringify({ addUser });
  assert.ok((await fetch(`${world.server.address}/quorate/v1/access`, { method: "POST", headers, body })).ok);
  await world.server.publish("owned.txt", "old", { type: "text" });
  const { page, close } = await world.enter("/console/config?group=DEFAULT_GROUP&id=owned.txt");
  const publish = page.getByRole("button", { name: "Review and publish" });
  await write(page, editor(page, "owned.txt"), "of the first");
  await publish.click();
  // The session expires during the publish.
  const end = async (route) => {
    await world.server.request("PUT", "/v3/auth/user", { username: NAME, newPassword: PASSWORD });
    await world.server.logIn();
    await route.continue();
  };
  await page.route("**/quorate/v1/changes", end, { times: 1 });
  await review(page).getByRole("button", { name: "Publish" }).click();
  const login = page.getByRole("dialog", { name: "Log in" });
  await login.waitFor();
  await logIn(page, "next", PASSWORD);
  await login.waitFor({ state: "detached" });
  await editor(page, "owned.txt").getByText("old", { exact: true }).waitFor();
  assert.equal((await world.live("owned.txt")).content, "old");
  await write(page, editor(page, "owned.txt"), "of the next");
  await publish.waitFor();
  // The session ends while the draft is still stored in the tab.
  await page.context().clearCookies();
  await page.reload();
  await logIn(page, NAME, PASSWORD);
  await editor(page, "owned.txt").getByText("old", { exact: true }).waitFor();
  assert.equal(await publish.count(), 0);
  await close();
});

test("syntax errors are highlighted in each format", async () => {
  await world.server.publish("wrong.json", "{}", { type: "json" });
  const { page, close } = await world.enter("/console/config?group=DEFAULT_GROUP&id=wrong.json");
  const drafts = {
    json: ['{\n  "a": 1,\n  b\n}', 3],
    yaml: ["a: 1\nb: 2\na: 3\n", 3],
    toml: ["a = 1\nb = \n", 2],
    xml: ["<a>\n  <b>\n</a>", 3],
  };
  for (const [type, [content, line]] of Object.entries(drafts)) {
    await write(page, editor(page, "wrong.json"), content);
    await page.getByLabel("Format").selectOption(type);
    await page.getByText(new RegExp(`^Invalid ${type.toUpperCase()} at line ${line}:`)).waitFor();
    await page.locator(".cm-error-line").waitFor();
    await write(page, editor(page, "wrong.json"), "");
    await page.getByLabel("Format").selectOption("text");
    await page.locator(".cm-error-line").waitFor({ state: "detached" });
  }
  // New configs are checked too.
  await page.goto("/console/new?id=wrong-too.json");
  await logIn(page, NAME, PASSWORD);
  await write(page, page.getByRole("textbox", { name: "Content", exact: true }), "a: 1\na: 2\n");
  await page.getByText(/^Invalid YAML at line 2:.*duplicate/).waitFor();
  await close();
});

test("a deleted config can be restored from the Changes page", async () => {
  await world.server.publish("lost.txt", "found again", { type: "text" });
  await world.server.request("DELETE", "/v3/console/cs/config", { dataId: "lost.txt", groupName: "DEFAULT_GROUP" });
  const { page, close } = await world.enter("/console/changes");
  await page.getByLabel("Deleted only").check();
  await page.getByRole("row", { name: "lost.txt" }).getByRole("button", { name: "Restore" }).click();
  await page.getByRole("dialog").getByText("found again").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Restore" }).click();
  await page.getByText("Restored lost.txt in public.").waitFor();
  assert.equal((await world.live("lost.txt")).content, "found again");
  // The URL holds the filter state.
  await page.reload();
  await logIn(page, NAME, PASSWORD);
  assert.ok(await page.getByLabel("Deleted only").isChecked());
  await close();
});

test("Enter in YAML indents after a key, and keeps the indentation after a comment", async () => {
  await world.server.publish("indent.yaml", "a: 1", { type: "yaml" });
  const { page, close } = await world.enter("/console/config?group=DEFAULT_GROUP&id=indent.yaml");
  const box = editor(page, "indent.yaml");
  for (const [text, indentation] of [
    ["pool:\n  size: 1 # small", 2],
    ["pool:\n  threads:", 4],
    ["pool:\n  threads: # per core", 4],
    ["pool:\n  size: 1\n  # note:", 2],
    ["routes:\n  - id: a # first", 4],
    ["routes:\n  - a # first", 2],
    ["routes:\n  - filters:", 6],
    ["text: |\n  Dear customer:", 2],
    ['pool:\n  name: "a: #b"', 2],
  ]) {
    await write(page, box, text);
    await page.keyboard.press("Enter");
    await page.keyboard.type("x");
    assert.equal(await box.locator(".cm-line").last().textContent(), `${" ".repeat(indentation)}x`, text);
  }
  await close();
});
