// A merge of a file with keys has exactly the keys and values that both edits intended, or the user chooses.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { accessibilityViolations } from "../browser.mjs";
import { button, configUrl, confirm, isDestructive, keepMine, navigateTo } from "../config_pages.mjs";
import { editor, review, searchBox, startFixture, write } from "../user_actions.mjs";

let world;
let server;
before(async () => {
  world = await startFixture();
  server = world.server;
});
after(() => world?.end());

const contentOf = async (id) => (await world.live(id)).content;
const conflict = (dialog, name) => dialog.getByRole("group", { name, exact: true });

/** Edits a config in the browser, and then publishes `theirs` through the API. */
async function edit(id, [base, mine, theirs], options) {
  await server.publish(id, base);
  const opened = await world.enter(configUrl(id), options);
  await write(opened.page, editor(opened.page, id), mine);
  await opened.page.getByText("Draft", { exact: true }).waitFor();
  await server.publish(id, theirs);
  return opened;
}

async function reviewAgainst(id, versions, options) {
  const opened = await edit(id, versions, options);
  await button(opened.page, "Review and publish").click();
  return { ...opened, dialog: review(opened.page) };
}

const DB = "db:\n  pool: 5\n";
const TIMEOUT = "  timeout: 3s\n";
const CACHE = "cache:\n  size: 100\n";

test("keys that both users append stay under their own parents", async () => {
  const merges = {
    "child.yaml": [DB, DB + TIMEOUT, DB + CACHE, DB + TIMEOUT + CACHE],
    "parent.yaml": [DB, DB + CACHE, DB + TIMEOUT, DB + TIMEOUT + CACHE],
    "comma.json": [
      '{\n  "a": 1\n}\n',
      '{\n  "a": 1,\n  "b": 2\n}\n',
      '{\n  "a": 1,\n  "c": 3\n}\n',
      '{\n  "a": 1,\n  "b": 2,\n  "c": 3\n}\n',
    ],
    "comments.yaml": [DB, `# mine\n${DB}`, "db:\n  # theirs\n  pool: 6\n", "# mine\ndb:\n  # theirs\n  pool: 6\n"],
  };
  for (const [id, [base, mine, theirs, expected]] of Object.entries(merges)) {
    const { dialog, close } = await reviewAgainst(id, [base, mine, theirs]);
    await dialog.getByText("Their changes do not overlap").waitFor();
    await confirm(dialog, "Publish");
    assert.equal(await contentOf(id), expected, id);
    await close();
  }
});

test("lines that both users append to a file without keys can be kept in either order", async () => {
  const { dialog, close } = await reviewAgainst("order.txt", [DB, DB + TIMEOUT, DB + CACHE]);
  assert.ok(await conflict(dialog, "Line 3").getByLabel("Keep both, yours first").isChecked());
  await conflict(dialog, "Line 3").getByLabel("Keep both", { exact: true }).check();
  await confirm(dialog, "Publish");
  assert.equal(await contentOf("order.txt"), DB + CACHE + TIMEOUT);
  await close();
});

const SAME_KEY = ["a=1\nb=1\n", "timeout=5\nretries=3\n# why\na=1\nb=1\n", "a=1\nb=2\ntimeout=30\n"];

test("a key that both users add in different places is a conflict, and either choice keeps the other edits", async () => {
  for (const [choice, action, expected] of [
    ["Keep your change", "Overwrite", "timeout=5\nretries=3\n# why\na=1\nb=2\n"],
    ["Keep the change by nacos", "Publish", "retries=3\n# why\na=1\nb=2\ntimeout=30\n"],
  ]) {
    const id = `${action}.properties`;
    const { page, dialog, close } = await reviewAgainst(id, SAME_KEY, { bypassCSP: true });
    await conflict(dialog, "timeout").getByText("timeout=30").waitFor();
    assert.equal(await dialog.getByLabel("Keep both").count(), 0);
    assert.deepEqual(await accessibilityViolations(page), []);
    await conflict(dialog, "timeout").getByLabel(choice).check();
    assert.equal(await isDestructive(button(dialog, action)), action === "Overwrite");
    await confirm(dialog, action);
    assert.equal(await contentOf(id), expected);
    await close();
  }
});

/** Asserts that the button stays disabled after the server's plan, which it also waits for, has arrived. */
async function assertCannotPublish(dialog) {
  await dialog.locator("footer .recipients:not(:empty)").waitFor();
  assert.ok(await button(dialog, /^(Publish|Overwrite)$/).isDisabled());
}

test("no side of a conflict is preselected, and publishing and editing wait for every choice", async () => {
  for (const id of ["chosen.properties", "chosen.txt"]) {
    const versions = ["mine", "theirs"].map((it) => `a=${it}\nx=1\nb=${it}\ny=1\nc=${it}\n`);
    const { dialog, close } = await reviewAgainst(id, ["a=1\nx=1\nb=1\ny=1\nc=1\n", ...versions]);
    await dialog.getByText("Conflicts: 3.").waitFor();
    assert.equal(await dialog.locator(".conflict :checked").count(), 0);
    await assertCannotPublish(dialog);
    await keepMine(dialog.locator(".conflict").first());
    await button(dialog, "Overwrite").waitFor();
    await assertCannotPublish(dialog);
    await editor(dialog, id).last().waitFor();
    assert.equal(await dialog.locator(".cm-content:not([aria-readonly])").count(), 0);
    await button(dialog, "Keep theirs for all remaining").click();
    await confirm(dialog, "Overwrite");
    assert.equal(await contentOf(id), "a=mine\nx=1\nb=theirs\ny=1\nc=theirs\n");
    await close();
  }
});

const CHECKED = "I have checked the merged version";
const ALIASED = "base: &base\n  pool: 5\nname: a\ndb: *base\n";
const REPEATED = "a=1\nb=1\na=2\n";

test("content that the server cannot check by key is published only after the user has checked it", async () => {
  const merges = {
    "aliased.yaml": [ALIASED, `${ALIASED}cache: *base\n`, ALIASED.replace("5", "50"), `${ALIASED.replace("5", "50")}cache: *base\n`],
    "repeated.properties": [REPEATED, `t=5\n${REPEATED}`, `${REPEATED}t=30\n`, `t=5\n${REPEATED}t=30\n`],
  };
  for (const [id, [base, mine, theirs, expected]] of Object.entries(merges)) {
    const { page, dialog, close } = await reviewAgainst(id, [base, mine, theirs], { bypassCSP: true });
    await dialog.getByText("could not be checked by key").waitFor();
    assert.equal(await dialog.getByText("do not overlap").count(), 0);
    await assertCannotPublish(dialog);
    assert.deepEqual(await accessibilityViolations(page), []);
    await dialog.getByLabel(CHECKED).check();
    await confirm(dialog, "Publish");
    assert.equal(await contentOf(id), expected);
    await close();
  }
});

test("a batch needs the check of a merge by line, and again after a later change", async () => {
  const id = "batch-aliased.yaml";
  const { page, close } = await edit(id, [ALIASED, `${ALIASED}cache: *base\n`, ALIASED.replace("5", "50")]);
  await navigateTo(page, "Changes");
  await button(page, /^Review and publish/).first().click();
  const dialog = review(page);
  await dialog.getByText(`Resolve the conflicts in ${id} first.`).waitFor();
  await dialog.getByLabel(CHECKED).check();
  await button(dialog, "Publish").click({ trial: true });
  await server.publish(id, ALIASED.replace("5", "60"));
  await button(dialog, "Publish").click();
  await dialog.getByText("changed during your review").waitFor();
  assert.equal(await dialog.getByLabel(CHECKED).isChecked(), false);
  await dialog.getByLabel(CHECKED).check();
  await confirm(dialog, "Publish");
  assert.equal(await contentOf(id), `${ALIASED.replace("5", "60")}cache: *base\n`);
  await close();
});

test("a batch merges by key, and cannot be published before a choice is applied", async () => {
  const { page, close } = await edit("batch.properties", SAME_KEY);
  await navigateTo(page, "Changes");
  await page.getByRole("button", { name: /^Review and publish/ }).first().click();
  const dialog = review(page);
  await conflict(dialog, "timeout").waitFor();
  await page.route("**/configs/merge", (route) => route.abort(), { times: 1 });
  await dialog.getByLabel("Keep the change by nacos").check();
  await dialog.getByText("The server did not respond").waitFor();
  assert.ok(await button(dialog, "Publish").isDisabled());
  await dialog.getByLabel("Keep your change").check();
  await dialog.getByLabel("Keep the change by nacos").check();
  await confirm(dialog, "Publish");
  assert.equal(await contentOf("batch.properties"), "retries=3\n# why\na=1\nb=2\ntimeout=30\n");
  await close();
});

test("items that both users add to a list can both be kept", async () => {
  const hosts = "hosts:\n  - a\n";
  const { dialog, close } = await reviewAgainst("list.yaml", [hosts, `${hosts}  - mine\n`, `${hosts}  - theirs\n`]);
  await conflict(dialog, "hosts").getByLabel("Keep both").check();
  await confirm(dialog, "Publish");
  assert.equal(await contentOf("list.yaml"), `${hosts}  - theirs\n  - mine\n`);
  await close();
});

test("a comment that the merge cannot keep is named, and needs Overwrite", async () => {
  const { dialog, close } = await reviewAgainst("comment.yaml", ["a: 1\n", "a: 1 # mine\n", "a: 1 # theirs\n"]);
  await dialog.getByText(/could not be merged:\s+# theirs/).waitFor();
  await confirm(dialog, "Overwrite");
  await close();
});

test("values that no text can combine conflict as a whole", async () => {
  const versions = ['{"a": 1}', '{"a": 1, "b": 2}', '{"b": {"c": 3}, "a": 1}'];
  const { dialog, close } = await reviewAgainst("whole.json", versions);
  await keepMine(conflict(dialog, "Content"));
  await confirm(dialog, "Overwrite");
  assert.equal(await contentOf("whole.json"), versions[1]);
  await close();
});

test("undo reverts the user's own edits, and never another user's change", async () => {
  await server.publish("undo.yaml", "pool: 5\nname: a");
  const { page, close } = await world.enter(configUrl("undo.yaml"));
  const box = editor(page, "undo.yaml");
  await box.getByText("pool: 5").waitFor();
  await server.publish("undo.yaml", "pool: 50\nname: a");
  await box.getByText("pool: 50").waitFor();
  await box.click();
  await page.keyboard.press("Control+End");
  await page.keyboard.type("typo");
  for (let count = 0; count < 6; count++) await page.keyboard.press("Control+Z");
  await page.keyboard.press("Control+End");
  await page.keyboard.type("b");
  await button(page, "Review and publish").click();
  await confirm(review(page), "Publish");
  assert.equal(await contentOf("undo.yaml"), "pool: 50\nname: ab");
  await close();
});

test("typing over highlighted text logs no Content Security Policy error", async () => {
  await server.publish("typed.yaml", "pool: 5\nname: a\n");
  const { page, close } = await world.enter(configUrl("typed.yaml"));
  await editor(page, "typed.yaml").click();
  await page.keyboard.press("Control+A");
  await page.keyboard.type("size: 1");
  await button(page, "Review and publish").click();
  await confirm(review(page), "Publish");
  assert.equal(await contentOf("typed.yaml"), "size: 1");
  await close();
});

test("a search result selects its line in a draft", async () => {
  await server.publish("found.yaml", "first: 1\nwanted: 2\nlast: 3\n");
  const { page, close } = await world.enter(configUrl("found.yaml"));
  await write(page, editor(page, "found.yaml"), "new: 1\nnewer: 1\nfirst: 1\nwanted: 22\nlast: 3\n");
  await page.getByText("Draft", { exact: true }).waitFor();
  await page.keyboard.press("Control+K");
  await searchBox(page).fill("wanted");
  await page.locator('a[href*="line=2"]').click();
  await page.locator(".cm-activeLine").getByText("wanted: 22").waitFor();
  await close();
});
