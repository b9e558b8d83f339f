// Config history: version links and metadata differences.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { begin, editor, review } from "../person.mjs";

let world;
before(async () => (world = await begin()));
after(() => world?.end());

const place = (id) => `/console/config?group=DEFAULT_GROUP&id=${id}&tab=history`;
const shown = (page, id, text) => editor(page, id).last().getByText(text, { exact: true }).waitFor();

test("a version's URL opens that version beyond the first history page", async () => {
  for (let at = 1; at <= 70; at++) await world.server.publish("deep.txt", `version ${at}`, { type: "text" });
  const { page, close } = await world.enter(place("deep.txt"));
  await page.getByRole("button", { name: "Older" }).click();
  await page.locator(".history ol button").nth(65).click();
  await shown(page, "deep.txt", "version 5");
  const address = page.url();
  await close();
  const other = await world.enter(address);
  await shown(other.page, "deep.txt", "version 5");
  await other.close();
  // An expired version is not presented as the live version.
  const gone = await world.enter(`${place("deep.txt")}&v=999999999`);
  await gone.page.getByText("There is no such page.").waitFor();
  await gone.page.getByText("live now").click();
  await shown(gone.page, "deep.txt", "version 70");
  await gone.close();
});

test("history shows metadata-only changes", async () => {
  await world.server.publish("about.txt", "same", { type: "text", desc: "one" });
  await world.server.publish("about.txt", "same", { type: "yaml", desc: "two", configTags: "three" });
  const { page, close } = await world.enter(place("about.txt"));
  const differences = page.locator(".differences");
  for (const text of ["text", "yaml", "one", "two", "three"]) {
    await differences.getByText(text, { exact: true }).waitFor();
  }
  await page.getByRole("button", { name: /^Created/ }).click();
  await differences.waitFor({ state: "detached" });
  await page.getByRole("combobox", { name: "Compared with" }).selectOption({ label: "what is live" });
  await differences.getByText("two", { exact: true }).waitFor();
  await close();
});

test("a gray release opens from the Changes page and restores only its content", async () => {
  const key = { dataId: "tried.txt", groupName: "DEFAULT_GROUP" };
  const release = (content) =>
    world.server.ask("POST", "/v3/console/cs/config", { ...key, content }, { betaIps: "10.5.0.1" });
  await world.server.publish("tried.txt", "for all", { type: "yaml", desc: "kept" });
  await release("first trial");
  await release("second trial");
  await world.server.ask("DELETE", "/v3/console/cs/config/beta", key);
  await world.server.publish("tried.txt", "newer", { type: "yaml", desc: "kept" });
  const { page, close } = await world.enter("/console/changes?q=tried");
  const created = page.getByRole("row").filter({ hasText: "Created" });
  await created.filter({ hasText: "Gray release" }).getByRole("link").click();
  const [left, right] = [editor(page, "tried.txt").first(), editor(page, "tried.txt").last()];
  await left.getByText("for all").waitFor();
  await right.getByText("first trial").waitFor();
  const trials = page.locator(".history li").filter({ hasText: "Gray release" }).getByRole("button");
  assert.equal(await trials.count(), 3);
  await trials.nth(1).click();
  await left.getByText("first trial").waitFor();
  await right.getByText("second trial").waitFor();
  await trials.nth(0).click();
  await left.getByText("second trial").waitFor();
  await right.getByText("for all").waitFor();
  await trials.nth(1).click();
  await page.getByRole("button", { name: "Restore" }).click();
  await review(page).getByText("second trial").waitFor();
  await review(page).getByRole("button", { name: "Publish" }).click();
  await review(page).waitFor({ state: "detached" });
  const { content, type, desc } = await world.live("tried.txt");
  assert.deepEqual([content, type, desc], ["second trial", "yaml", "kept"]);
  await close();
});

test("undo and namespace comparison show metadata differences", async () => {
  const elsewhere = { customNamespaceId: "told", namespaceName: "told" };
  await world.server.ask("POST", "/v3/console/core/namespace", elsewhere);
  await world.server.publish("told.txt", "same", { type: "text", desc: "one" });
  await world.server.publish("told.txt", "same", { type: "text", desc: "two" });
  await world.server.publish("told.txt", "same", { type: "text", desc: "three", namespaceId: "told" });
  const { page, close } = await world.enter("/console/changes?q=told");
  await page.getByRole("row").filter({ hasText: "Changed" }).getByRole("button", { name: "Undo" }).click();
  const question = page.getByRole("dialog");
  for (const text of ["two", "one"]) await question.getByText(text, { exact: true }).waitFor();
  await question.getByRole("button", { name: "Cancel" }).click();
  await close();
  const compared = await world.enter("/console/compare?ns=told&with=public");
  await compared.page.getByRole("row", { name: "told.txt" }).getByText("differs").waitFor();
  await compared.page.getByRole("button", { name: "told.txt" }).click();
  for (const text of ["two", "three"]) await compared.page.getByRole("dialog").getByText(text, { exact: true }).waitFor();
  await compared.close();
});
