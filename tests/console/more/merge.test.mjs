// Three-way merge when another user publishes during an edit.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { accessibilityViolations } from "../browser.mjs";
import { button, configUrl, confirm, isDestructive, keepMine, navigateTo, reviewEdit } from "../config_pages.mjs";
import { startFixture, editor, review, write } from "../user_actions.mjs";

let world;
let server;
before(async () => {
  world = await startFixture(3);
  server = world.server;
});
after(() => world?.end());

const remove = (dataId) => server.request("DELETE", "/v3/console/cs/config", { dataId, groupName: "DEFAULT_GROUP" });
const contentOf = async (id) => (await world.live(id)).content;

/** Edits a config in the browser, publishes `theirs` through the API, and opens the review. */
async function reviewAgainst(page, id, { base, mine, theirs }) {
  await server.publish(id, base, { type: "text" });
  await navigateTo(page, "Configurations");
  await page.getByRole("searchbox", { name: "Data ID" }).fill(id);
  await page.getByRole("link", { name: id, exact: true }).click();
  await write(page, editor(page, id), mine);
  await page.getByText("Draft", { exact: true }).waitFor();
  await server.publish(id, theirs, { type: "text" });
  await button(page, "Review and publish").click();
  return review(page);
}

const MERGES = {
  "distant-lines": ["a=1\nb=1\nc=1\n", "a=1\nb=1\nc=2\n", "a=2\nb=1\nc=1\n", "Publish", "a=2\nb=1\nc=2\n"],
  "adjacent-lines": ["a=1\nb=1\n", "a=1\nb=2\n", "a=2\nb=1\n", "Publish", "a=2\nb=2\n"],
  "crlf-bom": ["\uFEFFa=1\r\nb=1", "\uFEFFa=1\nb=2", "\uFEFFa=2\r\nb=1", "Publish", "\uFEFFa=2\r\nb=2"],
  "converted-endings": ["a=1\nb=1\n", "a=2\nb=1\n", "\uFEFFa=1\r\nb=1\r\n", "Publish", "\uFEFFa=2\r\nb=1\r\n"],
  "no-final-newline": ["a=1\nb=1", "a=1\nb=2", "a=1\nb=1\nc=1", "Publish", "a=1\nb=2\nc=1"],
  "both-append": ["a=1\n", "a=1\nb=1\n", "a=1\nc=1\n", "Publish", "a=1\nc=1\nb=1\n"],
  "same-edit": ["a=1\nb=1\n", "a=2\nb=2\n", "a=2\nb=1\n", "Publish", "a=2\nb=2\n"],
  "overlap-in-block": [
    "a=1\nb=1\nc=1\n",
    "a=1\nb=mine\nc=1\n",
    "a=2\nb=2\nx=0\nc=2\n",
    "Overwrite",
    "a=2\nb=mine\nx=0\nc=2\n",
  ],
  "deleted-parent": [
    "a:\n  b: 1\nc:\n  d: 1\n",
    "a:\n  b: 1\nc:\n  d: 1\n  e: 1\n",
    "a:\n  b: 2\n",
    "Overwrite",
    "a:\n  b: 2\nc:\n  d: 1\n  e: 1\n",
  ],
};

test("publishing keeps the other user's changes, line endings and BOM", async () => {
  const { page, close } = await world.enter("/console/configs");
  for (const [id, [base, mine, theirs, action, expected]] of Object.entries(MERGES)) {
    const dialog = await reviewAgainst(page, id, { base, mine, theirs });
    await dialog.getByText("nacos published a newer version").waitFor();
    if (action === "Overwrite") await keepMine(dialog);
    await confirm(dialog, action);
    assert.equal(await contentOf(id), expected, id);
  }
  await close();
});

test("overlapping edits show each author's change and can be resolved separately", async () => {
  const { page, close } = await world.enter("/console/configs", { bypassCSP: true });
  const versions = { base: "a=1\nb=1\nc=1\n", mine: "a=mine\nb=1\nc=mine\n", theirs: "a=theirs\nb=2\nc=theirs\n" };
  const dialog = await reviewAgainst(page, "overlap", versions);
  const conflict = (line) => dialog.getByRole("group", { name: `Line ${line}` });
  await conflict(1).locator("div", { hasText: "Keep the change by nacos" }).getByText("a=theirs").waitFor();
  await conflict(1).locator("div", { hasText: "Keep your change" }).getByText("a=mine").waitFor();
  assert.deepEqual(await accessibilityViolations(page), []);
  for (const line of [1, 3]) await conflict(line).getByLabel("Keep the change by nacos").check();
  await button(dialog, "Publish").waitFor();
  await keepMine(conflict(3));
  assert.ok(await isDestructive(button(dialog, "Overwrite")));
  await dialog.getByLabel("Note (optional)").fill("resolved");
  // Another change arrives while the dialog is open. The choices and the note are kept.
  await server.publish("overlap", "a=theirs\nb=3\nc=theirs\n", { type: "text" });
  await button(dialog, "Overwrite").click();
  await dialog.getByText("Nothing was published").waitFor();
  assert.equal(await dialog.getByLabel("Note (optional)").inputValue(), "resolved");
  await confirm(dialog, "Overwrite");
  assert.equal(await contentOf("overlap"), "a=theirs\nb=3\nc=mine\n");
  await close();
});

test("editing a merged result keeps the Overwrite label and merges later changes", async () => {
  const { page, close } = await world.enter("/console/configs");
  const dialog = await reviewAgainst(page, "edited", {
    base: "a=1\nb=1\n",
    mine: "a=mine\nb=1\n",
    theirs: "a=2\nb=2\n",
  });
  await keepMine(dialog);
  await dialog.locator(".cm-content:not([aria-readonly])").getByText("a=mine").click();
  await page.keyboard.press("End");
  await page.keyboard.type(" too");
  await confirm(dialog, "Cancel");
  await server.publish("edited", "a=2\nb=3\n", { type: "text" });
  await button(page, "Review and publish").click();
  await confirm(dialog, "Overwrite");
  assert.equal(await contentOf("edited"), "a=mine too\nb=3\n");
  await close();
});

test("metadata is merged by field, and tags as a set", async () => {
  await server.publish("metadata", "a", { type: "text", desc: "old", configTags: "x,y", appName: "old" });
  const { page, close } = await world.enter(configUrl("metadata"));
  await page.getByLabel("Description").fill("mine");
  await page.getByLabel("Tags").fill("x,y,mine");
  await page.getByLabel("Application").fill("my-app");
  await server.publish("metadata", "b=1", {
    type: "properties",
    desc: "theirs",
    configTags: "y,theirs",
    appName: "old",
  });
  await button(page, "Review and publish").click();
  await review(page).getByRole("group", { name: "Description" }).getByText("theirs").waitFor();
  await keepMine(review(page));
  await confirm(review(page), "Overwrite");
  const { content, type, desc, configTags, appName } = await world.live("metadata");
  assert.deepEqual([content, type, desc, appName], ["b=1", "properties", "mine", "my-app"]);
  assert.deepEqual(configTags.split(",").toSorted(), ["mine", "theirs", "y"]);
  await close();
});

test("a draft is merged with a config that was deleted and recreated during the review", async () => {
  await server.publish("recreated", "a=1\nb=1\n", { type: "text" });
  const { page, close } = await world.enter(configUrl("recreated"));
  const dialog = await reviewEdit(page, "recreated", "a=mine\nb=1\n");
  await remove("recreated");
  await button(dialog, "Publish").click();
  await dialog.getByText("This configuration has been deleted.").waitFor();
  assert.equal(await world.live("recreated"), null);
  await server.publish("recreated", "a=1\nb=theirs\n", { type: "text" });
  await button(dialog, "Recreate").click();
  await dialog.getByText("Their changes do not overlap").waitFor();
  await confirm(dialog, "Publish");
  assert.equal(await contentOf("recreated"), "a=mine\nb=theirs\n");
  await close();
});

test("batch publish merges each draft and overwrites only after the user has chosen", async () => {
  const ids = ["batch-clean", "batch-conflict"];
  for (const id of ids) await server.publish(id, "a=1\r\nb=1", { type: "text", desc: "old" });
  const { page, close } = await world.enter("/console/configs?q=batch-");
  for (const id of ids) {
    await page.getByRole("link", { name: id, exact: true }).click();
    await write(page, editor(page, id), "a=mine\nb=1");
    await button(page, "Review and publish").waitFor();
    await page.goBack();
  }
  await server.publish("batch-conflict", "a=theirs\r\nb=theirs", { type: "text", desc: "old" });
  await navigateTo(page, "Changes");
  await button(page, "Review and publish all 2").click();
  const dialog = page.getByRole("dialog", { name: "Publish 2 configurations to public" });
  await dialog.getByText("Resolve the conflicts in batch-conflict first.").waitFor();
  assert.ok(await button(dialog, "Publish all 2").isDisabled());
  await dialog.getByRole("button", { name: /^batch-conflict/ }).click();
  await dialog.getByRole("group", { name: "Line 1" }).getByText("a=theirs").waitFor();
  await keepMine(dialog);
  await server.publish("batch-clean", "a=1\r\nb=2", { type: "text", desc: "theirs" });
  await button(dialog, "Overwrite").click();
  await dialog.getByText("batch-clean changed during your review").waitFor();
  assert.equal(await contentOf("batch-conflict"), "a=theirs\r\nb=theirs");
  await confirm(dialog, "Overwrite");
  assert.deepEqual(await Promise.all(ids.map(contentOf)), ["a=mine\r\nb=2", "a=mine\r\nb=theirs"]);
  assert.equal((await world.live("batch-clean")).desc, "theirs");
  await close();
});

const lines = (line) => Array.from({ length: 40_000 }, (_, at) => `${line(at)}\n`).join("");

test("merging 40,000 lines does not freeze the page", async () => {
  const { page, close } = await world.enter("/console/configs");
  await page.evaluate(() => {
    globalThis.longestTask = 0;
    const record = (list) =>
      list.getEntries().forEach((it) => (globalThis.longestTask = Math.max(globalThis.longestTask, it.duration)));
    new PerformanceObserver(record).observe({ type: "longtask" });
  });
  const base = lines((at) => `key${at}=1`);
  const theirs = lines((at) => `key${at}=2`);
  const overwrite = async (id, versions) => {
    const dialog = await reviewAgainst(page, id, versions);
    await keepMine(dialog);
    await confirm(dialog, "Overwrite");
  };
  await overwrite("all-values", { base, mine: base.replace("key7=1", "key7=mine"), theirs });
  assert.ok((await contentOf("all-values")) === theirs.replace("key7=2", "key7=mine"));
  // Unrelated, repetitive contents are the worst case for a diff. They become one conflict.
  const noise = (factor) => lines((at) => Math.floor(Math.abs(Math.sin(at * factor)) * 1e6) % 3);
  await overwrite("noise", { base: noise(1), mine: noise(2), theirs: noise(3) });
  assert.ok((await contentOf("noise")) === noise(2));
  const longest = await page.evaluate(() => globalThis.longestTask);
  assert.ok(longest < 5000, `the page was blocked for ${longest} ms`);
  await close();
});
