// Config lists: sorting, scrolling, selection, export and import.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, before, test } from "node:test";

import { logIn } from "../browser.mjs";
import { button, confirm, navigateTo } from "../config_pages.mjs";
import { startFixture, editor } from "../user_actions.mjs";
import { NAME, PASSWORD } from "../server.mjs";

let world;
before(async () => (world = await startFixture(3)));
after(() => world?.end());

const namespace = (id) =>
  world.server.request("POST", "/v3/console/core/namespace", { customNamespaceId: id, namespaceName: id });

test("a list of 100,000 configs renders only the visible rows", async () => {
  await namespace("many");
  await world.server.fill("many", 100_000);
  const { page, close } = await world.enter("/console/configs?ns=many");
  await page.getByText("100,000 configurations").waitFor();
  await page.getByRole("link", { name: "item-000000" }).waitFor();
  assert.ok((await page.getByRole("row").count()) < 100);
  await page.locator(".scroll").evaluate((element) => element.scrollTo(0, element.scrollHeight));
  await page.getByRole("link", { name: "item-099999" }).click();
  await editor(page, "item-099999").getByText("item-099999").waitFor();
  // Going back restores the scroll position.
  await page.getByRole("main").getByRole("link", { name: "Configurations" }).click();
  await page.getByRole("link", { name: "item-099999" }).waitFor();
  await page.getByRole("searchbox", { name: "Data ID" }).fill("M-04242");
  await page.getByText("10 configurations").waitFor();
  await page.getByRole("link", { name: "item-042429" }).waitFor();
  await page.getByRole("searchbox", { name: "Data ID" }).fill("");
  await page.getByRole("button", { name: "Modified", exact: true }).click();
  await page.getByRole("columnheader", { name: "Modified" }).and(page.locator("[aria-sort]")).waitFor();
  assert.match(page.url(), /sort=time/);
  await close();
});

test("a selection can be exported, and imported after a preview", async () => {
  for (const id of ["from", "into"]) await namespace(id);
  const put = (id, content, namespaceId) => world.server.publish(id, content, { type: "yaml", namespaceId });
  for (const id of ["a.yaml", "b.yaml", "c.yaml"]) await put(id, `of: ${id}\n`, "from");
  await put("b.yaml", "of: here\n", "into");
  await put("c.yaml", "of: c.yaml\n", "into");
  const { page, close } = await world.enter("/console/configs?ns=from");
  for (const id of ["a.yaml", "b.yaml", "c.yaml"]) await page.getByRole("checkbox", { name: id }).check();
  const requests = [];
  page.on("request", (request) => request.url().includes("/v3/console/cs/config") && requests.push(request.url()));
  const [download] = await Promise.all([
    page.waitForEvent("download"),
    page.getByRole("button", { name: "Export selected" }).click(),
  ]);
  assert.equal(requests.length, 1, requests.join("\n"));
  const buffer = await readFile(await download.path());
  await page.getByRole("combobox", { name: "Namespace" }).selectOption("into");
  await page.getByRole("button", { name: "Import" }).click();
  const dialog = page.getByRole("dialog", { name: "Import into into" });
  await dialog.getByLabel("ZIP").setInputFiles({ name: "from.zip", mimeType: "application/zip", buffer });
  await dialog.getByRole("row", { name: "a.yaml" }).getByText("New").waitFor();
  await dialog.getByRole("row", { name: "b.yaml" }).getByRole("button").click();
  const difference = page.getByRole("dialog", { name: "b.yaml" });
  await difference.getByText("of: here").waitFor();
  await difference.getByText("of: b.yaml").waitFor();
  await difference.getByRole("button", { name: "Close" }).click();
  await dialog.getByRole("row", { name: "c.yaml" }).getByText("Skipped").waitFor();
  await dialog.getByText("To create: 1. To overwrite: 0. To skip: 2.").waitFor();
  await dialog.getByLabel("Overwrite existing configurations").check();
  await dialog.getByText("To create: 1. To overwrite: 2. To skip: 0.").waitFor();
  await dialog.getByRole("row", { name: "c.yaml" }).getByText("Identical").waitFor();
  await dialog.getByLabel("Overwrite existing configurations").uncheck();
  await dialog.getByRole("button", { name: "Import" }).click();
  await page.getByText("Imported into into: 1. Skipped: 2.").waitFor();
  await page.getByRole("link", { name: "a.yaml" }).waitFor();
  const contents = await Promise.all(["a.yaml", "b.yaml"].map((id) => world.live(id, { namespaceId: "into" })));
  assert.deepEqual(
    contents.map((it) => it.content),
    ["of: a.yaml\n", "of: here\n"],
  );
  await close();
});

test("column headers sort the list in both directions", async () => {
  await namespace("sorted");
  for (const [id, groupName] of [
    ["b", "A"],
    ["a", "B"],
    ["c", "A"],
  ]) {
    await world.server.publish(id, id, { type: "text", groupName, namespaceId: "sorted" });
  }
  const { page, close } = await world.enter("/console/configs?ns=sorted");
  const head = (name) => page.getByRole("columnheader", { name });
  const shows = async (...ids) => {
    for (const [at, id] of ids.entries()) {
      await page
        .getByRole("row")
        .nth(at + 1)
        .getByRole("link", { name: id, exact: true })
        .waitFor();
    }
  };
  await shows("b", "c", "a");
  assert.equal(await head("Group").getAttribute("aria-sort"), "ascending");
  await head("Data ID").getByRole("button").click();
  await shows("a", "b", "c");
  await head("Data ID").getByRole("button").click();
  await shows("c", "b", "a");
  assert.equal(await head("Data ID").getAttribute("aria-sort"), "descending");
  // The URL holds the sort order and the filters.
  await page.getByRole("searchbox", { name: "Data ID" }).fill("a");
  await page.getByText("3 configurations").waitFor();
  await page.getByRole("searchbox", { name: "Data ID" }).fill("b");
  await shows("b", "a");
  await page.reload();
  await logIn(page, NAME, PASSWORD);
  await shows("b", "a");
  assert.equal(await page.getByRole("searchbox", { name: "Data ID" }).inputValue(), "b");
  await page.getByRole("link", { name: "a", exact: true }).click();
  await page.getByRole("main").getByRole("link", { name: "Configurations" }).click();
  await shows("b", "a");
  await close();
});

test("a configuration is duplicated under another name", async () => {
  await world.server.publish("model.yaml", "a: 1\n", { type: "yaml", desc: "a model" });
  const { page, close } = await world.enter("/console/config?group=DEFAULT_GROUP&id=model.yaml");
  await page.getByRole("button", { name: "Duplicate" }).click();
  await page.getByLabel("Data ID").fill("copy.yaml");
  await page.getByRole("button", { name: "Publish" }).click();
  await editor(page, "copy.yaml").getByText("a: 1").waitFor();
  const { content, desc } = await world.live("copy.yaml");
  assert.deepEqual([content, desc], ["a: 1\n", "a model"]);
  await close();
});

test("a whole namespace is exported without a selection, and keeps its BOM and tags on import", async () => {
  for (const id of ["whole", "restored"]) await namespace(id);
  const content = "\uFEFFa: 1\r\n";
  await world.server.publish("bom.yaml", content, { type: "yaml", configTags: "db,eu", namespaceId: "whole" });
  const { page, close } = await world.enter("/console/configs?ns=whole");
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Export all").click()]);
  const buffer = await readFile(await download.path());
  const dialog = page.getByRole("dialog", { name: "Import into" });
  const choose = (bytes) =>
    dialog.getByLabel("ZIP").setInputFiles({ name: "a.zip", mimeType: "application/zip", buffer: bytes });
  await button(page, "Import").click();
  const corruptEntry = Buffer.from(buffer);
  corruptEntry.fill(0xff, buffer.indexOf("bom.yaml") + 8, buffer.indexOf("bom.yaml") + 14);
  const invalid = [
    [buffer.subarray(0, buffer.length - 40), "the ZIP archive is truncated or corrupt"],
    [Buffer.from("text"), "the file is not a ZIP archive"],
    [corruptEntry, "DEFAULT_GROUP/bom.yaml"],
  ];
  for (const [bytes, message] of invalid) {
    await choose(bytes);
    await dialog.getByText(message).waitFor();
    assert.ok(await button(dialog, "Import").isDisabled());
  }
  await choose(buffer);
  await dialog.getByRole("row", { name: "bom.yaml" }).getByText("Skipped").waitFor();
  await confirm(dialog, "Cancel");
  await page.getByRole("combobox", { name: "Namespace" }).selectOption("restored");
  await button(page, "Import").click();
  await choose(buffer);
  await confirm(dialog, "Import");
  const restored = await world.live("bom.yaml", { namespaceId: "restored" });
  assert.deepEqual([restored.content, restored.configTags], [content, "db,eu"]);
  await close();
});

test("wildcards filter the list and the Changes page", async () => {
  await namespace("patterns");
  for (const id of ["vets-service.yml", "my-vets.yml", "gateway.yml"]) {
    await world.server.publish(id, "a: 1", { type: "yaml", namespaceId: "patterns" });
  }
  const { page, close } = await world.enter("/console/configs?ns=patterns");
  const filter = page.getByRole("searchbox", { name: "Data ID" });
  for (const [pattern, count] of [
    ["vets*", "1 configuration"],
    ["*VETS*", "2 configurations"],
    ["*service*", "1 configuration"],
  ]) {
    await filter.fill(pattern);
    await page.getByText(count, { exact: true }).waitFor();
  }
  await navigateTo(page, "Changes");
  await page.getByRole("link", { name: "my-vets.yml" }).waitFor();
  await filter.fill("vets*");
  await page.getByRole("link", { name: "vets-service.yml" }).waitFor();
  await page.getByRole("link", { name: "my-vets.yml" }).waitFor({ state: "detached" });
  await close();
});

test("an empty namespace links to namespaces with data, whose rows have actions", async () => {
  await namespace("empty");
  await world.server.request("POST", "/v3/console/core/namespace", { customNamespaceId: "a1b2", namespaceName: "Staging" });
  await world.server.fill("a1b2", 9);
  const { page, close } = await world.enter("/console/configs?ns=empty");
  await page.getByRole("main").getByRole("link", { name: "Staging 9" }).click();
  await button(page, "Actions for item-3").click();
  await button(page, "Delete").click();
  await confirm(page.getByRole("dialog", { name: "Delete item-3 from Staging?" }), "Delete");
  await page.getByText("8 configurations").waitFor();
  // A selection neither hides the filter nor outlives the page.
  await page.getByRole("checkbox", { name: "item-4" }).check();
  await page.getByRole("searchbox", { name: "Data ID" }).waitFor();
  await navigateTo(page, "Changes");
  await navigateTo(page, "Configurations");
  await page.getByText("8 configurations").waitFor();
  await close();
});
