// Config lists: sorting, scrolling, selection, export and import.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, before, test } from "node:test";

import { logIn } from "../browser.mjs";
import { begin, editor } from "../person.mjs";
import { NAME, PASSWORD } from "../server.mjs";

let world;
before(async () => (world = await begin()));
after(() => world?.end());

const namespace = (id) => world.server.ask("POST", "/v3/console/core/namespace", { customNamespaceId: id, namespaceName: id });

test("a list of 100,000 configs renders only the visible rows", async () => {
  await namespace("many");
  await world.server.fill("many", 100_000);
  const { page, close } = await world.enter("/console/configs?ns=many");
  await page.getByText("100,000 in all").waitFor();
  await page.getByRole("link", { name: "item-000000" }).waitFor();
  assert.ok((await page.getByRole("row").count()) < 100);
  await page.locator(".scroll").evaluate((element) => element.scrollTo(0, element.scrollHeight));
  await page.getByRole("link", { name: "item-099999" }).click();
  await editor(page, "item-099999").getByText("item-099999").waitFor();
  // Going back restores the scroll position.
  await page.getByRole("main").getByRole("link", { name: "Configurations" }).click();
  await page.getByRole("link", { name: "item-099999" }).waitFor();
  await page.getByRole("searchbox", { name: "Data id" }).fill("M-04242");
  await page.getByText("10 in all").waitFor();
  await page.getByRole("link", { name: "item-042429" }).waitFor();
  await page.getByRole("searchbox", { name: "Data id" }).fill("");
  await page.getByRole("button", { name: "Changed" }).click();
  await page.getByRole("columnheader", { name: "Changed", exact: false }).and(page.locator("[aria-sort]")).waitFor();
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
  const asked = [];
  page.on("request", (request) => request.url().includes("/v3/console/cs/config") && asked.push(request.url()));
  const [download] = await Promise.all([
    page.waitForEvent("download"),
    page.getByRole("button", { name: "Export" }).click(),
  ]);
  assert.equal(asked.length, 1, asked.join("\n"));
  const buffer = await readFile(await download.path());
  await page.getByRole("combobox", { name: "Namespace" }).selectOption("into");
  await page.getByRole("button", { name: "Import" }).click();
  const dialog = page.getByRole("dialog", { name: "Import into into" });
  await dialog.getByLabel("ZIP").setInputFiles({ name: "from.zip", mimeType: "application/zip", buffer });
  await dialog.getByRole("row", { name: "a.yaml" }).getByText("new").waitFor();
  await dialog.getByRole("row", { name: "b.yaml" }).getByRole("button").click();
  const difference = page.getByRole("dialog", { name: "b.yaml" });
  await difference.getByText("of: here").waitFor();
  await difference.getByText("of: b.yaml").waitFor();
  await difference.getByRole("button", { name: "Close" }).click();
  await dialog.getByRole("row", { name: "c.yaml" }).getByText("the same").waitFor();
  await dialog.getByText("New: 1. Replaced: 0. Left as they are: 2.").waitFor();
  await dialog.getByLabel("Replace those that are there already").check();
  await dialog.getByText("New: 1. Replaced: 2. Left as they are: 0.").waitFor();
  await dialog.getByLabel("Replace those that are there already").uncheck();
  await dialog.getByRole("button", { name: "Import" }).click();
  await page.getByText("Imported: 1. Left as they were: 2.").waitFor();
  await page.getByRole("link", { name: "a.yaml" }).waitFor();
  const contents = await Promise.all(["a.yaml", "b.yaml"].map((id) => world.live(id, { namespaceId: "into" })));
  assert.deepEqual(contents.map((it) => it.content), ["of: a.yaml\n", "of: here\n"]);
  await close();
});

test("column headers sort the list in both directions", async () => {
  await namespace("sorted");
  for (const [id, groupName] of [["b", "A"], ["a", "B"], ["c", "A"]]) {
    await world.server.publish(id, id, { type: "text", groupName, namespaceId: "sorted" });
  }
  const { page, close } = await world.enter("/console/configs?ns=sorted");
  const head = (name) => page.getByRole("columnheader", { name });
  const shows = async (...ids) => {
    for (const [at, id] of ids.entries()) {
      await page.getByRole("row").nth(at + 1).getByRole("link", { name: id, exact: true }).waitFor();
    }
  };
  await shows("b", "c", "a");
  assert.equal(await head("Group").getAttribute("aria-sort"), "ascending");
  await head("Data id").getByRole("button").click();
  await shows("a", "b", "c");
  await head("Data id").getByRole("button").click();
  await shows("c", "b", "a");
  assert.equal(await head("Data id").getAttribute("aria-sort"), "descending");
  // The URL holds the sort order and the filters.
  await page.getByRole("searchbox", { name: "Data id" }).fill("a");
  await page.getByText("3 in all").waitFor();
  await page.getByRole("searchbox", { name: "Data id" }).fill("b");
  await shows("b", "a");
  await page.reload();
  await logIn(page, NAME, PASSWORD);
  await shows("b", "a");
  assert.equal(await page.getByRole("searchbox", { name: "Data id" }).inputValue(), "b");
  await page.getByRole("link", { name: "a", exact: true }).click();
  await page.getByRole("main").getByRole("link", { name: "Configurations" }).click();
  await shows("b", "a");
  await close();
});

test("a configuration is duplicated under another name", async () => {
  await world.server.publish("model.yaml", "a: 1\n", { type: "yaml", desc: "a model" });
  const { page, close } = await world.enter("/console/config?group=DEFAULT_GROUP&id=model.yaml");
  await page.getByRole("button", { name: "Duplicate" }).click();
  await page.getByLabel("Data id").fill("copy.yaml");
  await page.getByRole("button", { name: "Publish" }).click();
  await editor(page, "copy.yaml").getByText("a: 1").waitFor();
  const { content, desc } = await world.live("copy.yaml");
  assert.deepEqual([content, desc], ["a: 1\n", "a model"]);
  await close();
});
