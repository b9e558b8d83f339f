// Drafts are kept until the user discards them, and can be reopened.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { logIn } from "../browser.mjs";
import { begin, editor, review, write } from "../person.mjs";
import { NAME, PASSWORD } from "../server.mjs";

let world;
before(async () => (world = await begin()));
after(() => world?.end());

const place = (id) => `/console/config?group=DEFAULT_GROUP&id=${id}`;
const content = (page) => page.getByRole("textbox", { name: "Content", exact: true });
const discard = (page) => page.getByRole("dialog", { name: "Discard draft" });
const button = (of, name) => of.getByRole("button", { name, exact: true });

test("duplicating a config keeps an unfinished new config", async () => {
  await world.server.publish("origin.yaml", "of: origin\n", { type: "yaml" });
  const { page, close } = await world.enter("/console/configs?q=origin");
  await page.getByRole("link", { name: "New configuration" }).click();
  await page.getByLabel("Data id").fill("mine.yaml");
  await write(page, content(page), "mine: 1\n");
  await page.getByRole("link", { name: "Configurations" }).click();
  await page.getByRole("link", { name: "origin.yaml" }).click();
  await button(page, "Duplicate").click();
  await content(page).getByText("origin").waitFor();
  // Pressing Enter in a field does not publish.
  await page.getByLabel("Data id").fill("second.yaml");
  await page.keyboard.press("Enter");
  await page.getByRole("link", { name: "Changes" }).click();
  await page.getByRole("link", { name: "second.yaml" }).waitFor();
  assert.equal(await world.live("second.yaml"), null);
  await page.getByRole("link", { name: "mine.yaml" }).click();
  await content(page).getByText("mine: 1").waitFor();
  await button(page, "Publish").click();
  await page.getByText("Published.").waitFor();
  assert.equal((await world.live("mine.yaml")).content, "mine: 1\n");
  await close();
});

test("discarding a draft always needs confirmation", async () => {
  await world.server.publish("asked.txt", "old", { type: "text" });
  const { page, close } = await world.enter("/console/new");
  await page.getByLabel("Data id").fill("new.txt");
  await write(page, content(page), "an hour of work");
  await button(page, "Cancel").click();
  await button(discard(page), "Cancel").click();
  await content(page).getByText("an hour of work").waitFor();
  await button(page, "Cancel").click();
  await button(discard(page), "Discard draft").click();
  await page.getByRole("searchbox", { name: "Data id" }).waitFor();

  await page.getByRole("link", { name: "asked.txt" }).click();
  await write(page, editor(page, "asked.txt"), "another hour");
  await button(page, "Discard draft").click();
  await button(discard(page), "Cancel").click();
  await editor(page, "asked.txt").getByText("another hour").waitFor();

  await world.server.publish("asked.txt", "of a colleague", { type: "text" });
  await button(page, "Review and publish").click();
  await button(review(page), "Take theirs").click();
  await button(discard(page), "Cancel").click();
  await review(page).getByText("another hour").waitFor();
  await button(review(page), "Take theirs").click();
  await button(discard(page), "Discard draft").click();
  await review(page).waitFor({ state: "detached" });
  await editor(page, "asked.txt").getByText("of a colleague").waitFor();
  await close();
});

test("a draft survives a concurrent deletion and can recreate the config", async () => {
  await world.server.publish("gone.txt", "old", { type: "text", desc: "kept" });
  const { page, close } = await world.enter(place("gone.txt"));
  await write(page, editor(page, "gone.txt"), "mine");
  await world.server.ask("DELETE", "/v3/console/cs/config", { dataId: "gone.txt", groupName: "DEFAULT_GROUP" });
  await page.getByText("Somebody has deleted this configuration").waitFor();
  await editor(page, "gone.txt").click();
  await page.keyboard.press("Control+End");
  await page.keyboard.type(" too");
  await button(page, "Review and publish").click();
  await review(page).getByText("mine too").waitFor();
  await button(review(page), "Publish").click();
  await review(page).waitFor({ state: "detached" });
  const live = await world.live("gone.txt");
  assert.deepEqual([live.content, live.desc], ["mine too", "kept"]);
  await close();
});

test("an unnamed draft can be reopened in its namespace", async () => {
  const elsewhere = { customNamespaceId: "nameless", namespaceName: "nameless" };
  await world.server.ask("POST", "/v3/console/core/namespace", elsewhere);
  const { page, close } = await world.enter("/console/new?ns=nameless");
  await write(page, content(page), "nameless: text\n");
  await page.getByRole("combobox", { name: "Namespace" }).selectOption("public");
  await page.getByRole("dialog").getByRole("button", { name: "Go to public" }).click();
  await page.getByRole("link", { name: "Changes" }).click();
  await page.getByRole("heading", { name: "Your drafts" }).waitFor();
  assert.equal(await button(page, "Review and publish").count(), 0);
  await page.getByRole("link", { name: "New configuration" }).click();
  await content(page).getByText("nameless: text").waitFor();
  assert.match(page.url(), /ns=nameless/);
  // The URL alone identifies the draft.
  await page.reload();
  await logIn(page, NAME, PASSWORD);
  await content(page).getByText("nameless: text").waitFor();
  await close();
});

test("batch publish does not overwrite conflicts that were not reviewed", async () => {
  for (const id of ["one.txt", "two.txt"]) await world.server.publish(id, "old", { type: "text", desc: "old" });
  const { page, close } = await world.enter("/console/configs?q=.txt");
  for (const id of ["one.txt", "two.txt"]) {
    await page.getByRole("link", { name: id, exact: true }).click();
    await write(page, editor(page, id), "mine");
    await button(page, "Review and publish").waitFor();
    await page.goBack();
  }
  await world.server.publish("two.txt", "of a colleague", { type: "text", desc: "old" });
  await page.getByRole("link", { name: "Changes" }).click();
  await button(page, "Review and publish all 2").click();
  await review(page).getByText("somebody has published").waitFor();
  await world.server.publish("one.txt", "old", { type: "text", desc: "theirs" });
  await button(review(page), "Publish all 2").click();
  await review(page).getByText("Nothing was published: look at it again").waitFor();
  await review(page).getByText("of a colleague").waitFor();
  assert.equal((await world.live("two.txt")).content, "of a colleague");
  await button(review(page), "Publish all 2").click();
  await page.getByText("Published: 2.").waitFor();
  const { content: text, desc } = await world.live("one.txt");
  assert.deepEqual([text, desc], ["mine", "theirs"]);
  await close();
});
