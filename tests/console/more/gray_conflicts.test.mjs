// Gray releases with concurrent publishes: no version is overwritten without a review.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { listen } from "../client.mjs";
import { button, configUrl, confirm, keepMine, reviewEdit, tab } from "../config_pages.mjs";
import { startFixture, editor, review, write } from "../user_actions.mjs";

let world;
before(async () => (world = await startFixture(3)));
after(() => world?.end());

const publishTheirs = (id, content) =>
  world.server.publish(id, content, { type: "text", desc: "old words", configTags: "t1" });

/** Prepares a gray release for one of two clients, without starting it. */
async function prepareRelease(id, content, editMetadata = async () => undefined) {
  await publishTheirs(id, "a: 1\nb: 1\n");
  const clients = [await listen(world.server, id, "10.4.0.1"), await listen(world.server, id, "10.4.0.2")];
  const { page, close } = await world.enter(configUrl(id));
  await editMetadata(page);
  await write(page, editor(page, id), content);
  await button(page, "Start gray release").click();
  await review(page).getByLabel("Client IP addresses").fill("10.4.0.1");
  const end = () => Promise.all([close(), ...clients.map((it) => it.stop())]);
  return { page, dialog: review(page), clients, end };
}

test("promotion merges versions that were published during the gray release, also after widening it", async () => {
  const { page, dialog, clients, end } = await prepareRelease("merged.yaml", "a: 2\nb: 1\n", async (form) => {
    await form.getByLabel("Format").selectOption("yaml");
    await form.getByLabel("Description").fill("new words");
  });
  await confirm(dialog, "Start gray release");
  await clients[0].has("a: 2\nb: 1\n");
  await publishTheirs("merged.yaml", "a: 1\nb: COLLEAGUE\n");
  await button(page, "Edit").click();
  await dialog.getByLabel("Client IP addresses").fill("10.4.0.1 10.4.0.3");
  await confirm(dialog, "Update gray release");
  await button(page, "Promote").click();
  await dialog.getByText("Their changes do not overlap").waitFor();
  // Metadata edits, which a gray release cannot hold, are included.
  await dialog.getByText("new words").waitFor();
  await publishTheirs("merged.yaml", "a: 1\nb: AGAIN\n");
  await button(dialog, "Promote").click();
  await dialog.getByText("Nothing was published").waitFor();
  await confirm(dialog, "Promote");
  for (const client of clients) await client.has("a: 2\nb: AGAIN\n");
  const { type, desc, configTags } = await world.live("merged.yaml");
  assert.deepEqual([type, desc, configTags], ["yaml", "new words", "t1"]);
  assert.equal(await button(page, "Review and publish").count(), 0);
  // Undo does not discard a later change.
  await publishTheirs("merged.yaml", "a: 2\nb: LATER\n");
  await button(page, "Undo").click();
  await dialog.getByText("a later change would be lost").waitFor();
  assert.ok(await button(dialog, "Roll back").isDisabled());
  await end();
});

test("a promotion over changes that the history has lost must be forced", async () => {
  const { page, dialog, clients, end } = await prepareRelease("lost.txt", "gray");
  await confirm(dialog, "Start gray release");
  await clients[0].has("gray");
  for (let version = 0; version < 101; version++) await publishTheirs("lost.txt", `version ${version}`);
  await button(page, "Promote").click();
  await page.getByText("that the history no longer has").waitFor();
  assert.equal((await world.live("lost.txt")).content, "version 100");
  await button(page, "Publish anyway").click();
  await keepMine(dialog);
  await confirm(dialog, "Overwrite");
  await clients[1].has("gray");
  await end();
});

test("a gray release does not start after an unreviewed concurrent publish", async () => {
  const { dialog, clients, end } = await prepareRelease("unseen.txt", "a: mine\nb: 1\n");
  await publishTheirs("unseen.txt", "a: 1\nb: theirs\n");
  await button(dialog, "Start gray release").click();
  await dialog.getByText("Nothing was published").waitFor();
  await clients[0].has("a: 1\nb: theirs\n");
  await confirm(dialog, "Start gray release");
  await clients[0].has("a: mine\nb: theirs\n");
  await end();
});

test("another user's gray release is not replaced, stopped or promoted without a review", async () => {
  const { page, dialog, end } = await prepareRelease("replaced.txt", "mine");
  const key = { dataId: "replaced.txt", groupName: "DEFAULT_GROUP" };
  const release = (content) =>
    world.server.request("POST", "/v3/console/cs/config", { ...key, content }, { betaIps: "10.4.0.1" });
  await release("first");
  await button(dialog, "Start gray release").click();
  await dialog.getByText("already has a gray release by IP address").waitFor();
  await confirm(dialog, "Cancel");
  await button(page, "Stop gray release").click();
  await release("second");
  const stop = page.getByRole("dialog", { name: "Stop gray release" });
  await button(stop, "Stop gray release").click();
  await stop.getByText("was edited or stopped in the meantime").waitFor();
  await confirm(stop, "Cancel");
  await button(page, "Promote").click();
  await dialog.getByText("second").waitFor();
  await release("third");
  await button(dialog, "Promote").click();
  await dialog.getByText("was edited or stopped in the meantime").waitFor();
  assert.equal((await world.live("replaced.txt")).content, "a: 1\nb: 1\n");
  await end();
});

test("gray release clients are marked, and not counted as recipients of a publish", async () => {
  const { page, dialog, clients, end } = await prepareRelease("counted.txt", "gray");
  await confirm(dialog, "Start gray release");
  await clients[0].has("gray");
  await tab(page, "Clients").click();
  await page.getByRole("row", { name: "10.4.0.1" }).getByText("Gray release").waitFor();
  assert.doesNotMatch(await page.getByRole("row", { name: "10.4.0.2" }).innerText(), /Gray release/);
  await tab(page, "Content").click();
  await reviewEdit(page, "counted.txt", "for the others");
  await dialog.getByText("1 listener will be notified · 10.4.0.2").waitFor();
  await confirm(dialog, "Publish");
  await clients[1].has("for the others");
  await page.getByText("Published counted.txt to public. Listeners up to date: 1 of 1.").waitFor();
  assert.equal(clients[0].content(), "gray");
  await end();
});
