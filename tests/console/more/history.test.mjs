// Config history: version links and metadata differences.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { startFixture, editor, review } from "../user_actions.mjs";

let world;
before(async () => (world = await startFixture()));
after(() => world?.end());

const historyUrl = (id) => `/console/config?group=DEFAULT_GROUP&id=${id}&tab=history`;
const shown = (page, id, text) => editor(page, id).last().getByText(text, { exact: true }).waitFor();

test("a version's URL opens that version beyond the first history page", async () => {
  for (let at = 1; at <= 70; at++) await world.server.publish("deep.txt", `version ${at}`, { type: "text" });
  const { page, close } = await world.enter(historyUrl("deep.txt"));
  await page.getByRole("button", { name: "Load older" }).click();
  await page.locator(".history ol button").nth(65).click();
  await shown(page, "deep.txt", "version 5");
  const address = page.url();
  await close();
  const other = await world.enter(address);
  await shown(other.page, "deep.txt", "version 5");
  await other.close();
  // An expired version is not presented as the live version.
  const expired = await world.enter(`${historyUrl("deep.txt")}&v=999999999`);
  await expired.page.getByText("This version does not exist or is no longer retained.").waitFor();
  await expired.page.getByText("Current", { exact: true }).click();
  await shown(expired.page, "deep.txt", "version 70");
  await expired.close();
});

test("history shows metadata-only changes", async () => {
  await world.server.publish("about.txt", "same", { type: "text", desc: "one" });
  await world.server.publish("about.txt", "same", { type: "yaml", desc: "two", configTags: "three" });
  const { page, close } = await world.enter(historyUrl("about.txt"));
  const differences = page.locator(".differences");
  for (const text of ["text", "yaml", "one", "two", "three"]) {
    await differences.getByText(text, { exact: true }).waitFor();
  }
  await page.getByRole("button", { name: /^Revision \d+ Created/ }).click();
  await differences.waitFor({ state: "detached" });
  await page.getByRole("combobox", { name: "Compare with" }).selectOption({ label: "Current version" });
  await differences.getByText("two", { exact: true }).waitFor();
  await close();
});

test("a gray release opens from the Changes page and restores only its content", async () => {
  const key = { dataId: "gray.txt", groupName: "DEFAULT_GROUP" };
  const release = (content) =>
    world.server.request("POST", "/v3/console/cs/config", { ...key, content }, { betaIps: "10.5.0.1" });
  await world.server.publish("gray.txt", "for all", { type: "yaml", desc: "kept" });
  await release("first gray");
  await release("second gray");
  await world.server.request("DELETE", "/v3/console/cs/config/beta", key);
  await world.server.publish("gray.txt", "newer", { type: "yaml", desc: "kept" });
  const { page, close } = await world.enter("/console/changes?q=gray");
  await page.getByRole("row", { name: "Gray release started" }).getByRole("link").click();
  const [left, right] = [editor(page, "gray.txt").first(), editor(page, "gray.txt").last()];
  await left.getByText("for all").waitFor();
  await right.getByText("first gray").waitFor();
  const grayEntries = page.locator(".history li").filter({ hasText: "Gray release" }).getByRole("button");
  assert.equal(await grayEntries.count(), 3);
  await grayEntries.nth(1).click();
  await left.getByText("first gray").waitFor();
  await right.getByText("second gray").waitFor();
  await grayEntries.nth(0).click();
  await left.getByText("second gray").waitFor();
  await right.getByText("for all").waitFor();
  await grayEntries.nth(1).click();
  await page.getByRole("button", { name: "Edit as a draft" }).click();
  await page.getByRole("button", { name: "Review and publish" }).click();
  await review(page).getByText("second gray").waitFor();
  await review(page).getByRole("button", { name: "Publish" }).click();
  await review(page).waitFor({ state: "detached" });
  const { content, type, desc } = await world.live("gray.txt");
  assert.deepEqual([content, type, desc], ["second gray", "yaml", "kept"]);
  await close();
});

test("undo and namespace comparison show metadata differences", async () => {
  const elsewhere = { customNamespaceId: "compared", namespaceName: "compared" };
  await world.server.request("POST", "/v3/console/core/namespace", elsewhere);
  await world.server.publish("compared.txt", "same", { type: "text", desc: "one" });
  await world.server.publish("compared.txt", "same", { type: "text", desc: "two" });
  await world.server.publish("compared.txt", "same", { type: "text", desc: "three", namespaceId: "compared" });
  const { page, close } = await world.enter("/console/changes?q=compared");
  await page.getByRole("row").filter({ hasText: "Updated" }).getByRole("button", { name: "Roll back" }).click();
  const confirmation = page.getByRole("dialog");
  for (const text of ["two", "one"]) await confirmation.getByText(text, { exact: true }).waitFor();
  await confirmation.getByRole("button", { name: "Cancel" }).click();
  await close();
  const compared = await world.enter("/console/compare?ns=compared&with=public");
  await compared.page.getByRole("row", { name: "compared.txt" }).getByText("Different").waitFor();
  await compared.page.getByRole("button", { name: "compared.txt" }).click();
  for (const text of ["two", "three"])
    await compared.page.getByRole("dialog").getByText(text, { exact: true }).waitFor();
  await compared.close();
});
