// Drafts are kept until the user discards them, and can be reopened.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { logIn } from "../browser.mjs";
import { button, configUrl, navigateTo } from "../config_pages.mjs";
import { startFixture, editor, review, write } from "../user_actions.mjs";
import { NAME, PASSWORD } from "../server.mjs";

let world;
before(async () => (world = await startFixture()));
after(() => world?.end());

const content = (page) => page.getByRole("textbox", { name: "Content", exact: true });
const discard = (page) => page.getByRole("dialog", { name: "Discard draft" });

test("duplicating a config keeps an unfinished new config", async () => {
  await world.server.publish("origin.yaml", "of: origin\n", { type: "yaml" });
  const { page, close } = await world.enter("/console/configs?q=origin");
  await page.getByRole("link", { name: "New configuration" }).click();
  await page.getByLabel("Data ID").fill("mine.yaml");
  await write(page, content(page), "mine: 1\n");
  await navigateTo(page, "Configurations");
  await page.getByRole("link", { name: "origin.yaml" }).click();
  await button(page, "Duplicate").click();
  await content(page).getByText("origin").waitFor();
  // Pressing Enter in a field does not publish.
  await page.getByLabel("Data ID").fill("second.yaml");
  await page.keyboard.press("Enter");
  await navigateTo(page, "Changes");
  await page.getByRole("link", { name: "second.yaml" }).waitFor();
  assert.equal(await world.live("second.yaml"), null);
  await page.getByRole("link", { name: "mine.yaml" }).click();
  await content(page).getByText("mine: 1").waitFor();
  await button(page, "Publish").click();
  await page.getByText(/^Published \S+ to /).waitFor();
  assert.equal((await world.live("mine.yaml")).content, "mine: 1\n");
  await close();
});

test("discarding a draft always needs confirmation", async () => {
  await world.server.publish("discarded.txt", "old", { type: "text" });
  const { page, close } = await world.enter("/console/new");
  await page.getByLabel("Data ID").fill("new.txt");
  await write(page, content(page), "an hour of work");
  await button(page, "Cancel").click();
  await button(discard(page), "Cancel").click();
  await content(page).getByText("an hour of work").waitFor();
  await button(page, "Cancel").click();
  await button(discard(page), "Discard draft").click();
  await page.getByRole("searchbox", { name: "Data ID" }).waitFor();

  await page.getByRole("link", { name: "discarded.txt" }).click();
  await write(page, editor(page, "discarded.txt"), "another hour");
  await button(page, "Discard draft").click();
  await button(discard(page), "Cancel").click();
  await editor(page, "discarded.txt").getByText("another hour").waitFor();
  await button(page, "Discard draft").click();
  await button(discard(page), "Discard draft").click();
  await editor(page, "discarded.txt").getByText("old").waitFor();
  await close();
});

test("a draft survives a concurrent deletion and can recreate the config", async () => {
  await world.server.publish("deleted.txt", "old", { type: "text", desc: "kept" });
  const { page, close } = await world.enter(configUrl("deleted.txt"));
  await write(page, editor(page, "deleted.txt"), "mine");
  await world.server.request("DELETE", "/v3/console/cs/config", { dataId: "deleted.txt", groupName: "DEFAULT_GROUP" });
  await page.getByText("This configuration has been deleted").waitFor();
  await editor(page, "deleted.txt").click();
  await page.keyboard.press("Control+End");
  await page.keyboard.type(" too");
  await button(page, "Review and publish").click();
  await review(page).getByText("mine too").waitFor();
  await button(review(page), "Recreate").click();
  await review(page).waitFor({ state: "detached" });
  const live = await world.live("deleted.txt");
  assert.deepEqual([live.content, live.desc], ["mine too", "kept"]);
  await close();
});

test("an unnamed draft can be reopened in its namespace", async () => {
  const elsewhere = { customNamespaceId: "nameless", namespaceName: "nameless" };
  await world.server.request("POST", "/v3/console/core/namespace", elsewhere);
  const { page, close } = await world.enter("/console/new?ns=nameless");
  await write(page, content(page), "nameless: text\n");
  await page.getByRole("combobox", { name: "Namespace" }).selectOption("public");
  await page.getByRole("dialog").getByRole("button", { name: "Go to public" }).click();
  await navigateTo(page, "Changes");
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
