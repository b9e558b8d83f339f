// A selection has only rows that its list has.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { button, confirm } from "../config_pages.mjs";
import { createNamespace } from "../management.mjs";
import { startFixture } from "../user_actions.mjs";

let world;
before(async () => (world = await startFixture()));
after(() => world?.end());

const checkbox = (page, name) => page.getByRole("checkbox", { name, exact: true });
const selected = (page, count) => page.getByText(`${count} selected`, { exact: true }).waitFor();
const selectAllIs = (page, state) => checkbox(page, "Select all").and(page.locator(state)).waitFor();
const remove = (namespaceId, dataId) =>
  world.server.request("DELETE", "/v3/console/cs/config", { namespaceId, dataId, groupName: "DEFAULT_GROUP" });

async function openList(namespace, count, names = []) {
  await createNamespace(world.server, namespace);
  await world.server.fill(namespace, count);
  const opened = await world.enter(`/console/configs?ns=${namespace}`);
  for (const name of names) await checkbox(opened.page, name).check();
  return opened;
}

test("a row that another user deletes leaves the selection, and a changed row stays", async () => {
  const { page, close } = await openList("deleted", 4, ["item-0", "item-1", "item-2"]);
  await world.server.publish("item-0", "changed", { namespaceId: "deleted" });
  await remove("deleted", "item-1");
  await selected(page, 2);
  await button(page, "Delete").click();
  await confirm(page.getByRole("dialog", { name: "Delete 2 configurations" }), "Delete");
  await page.getByText("1 configuration", { exact: true }).waitFor();
  await close();
});

test("a row that is deleted during the confirmation is named, and not counted", async () => {
  const { page, close } = await openList("confirming", 3, ["item-0", "item-1", "item-2"]);
  await button(page, "Delete").click();
  const dialog = page.getByRole("dialog");
  await button(dialog, "Delete").click({ trial: true });
  await remove("confirming", "item-1");
  await button(dialog, "Delete").click();
  await dialog.getByText("Nothing was deleted, because item-1 changed").waitFor();
  await confirm(dialog, "Delete");
  await page.getByText("Deleted 2 configurations from confirming.").waitFor();
  await close();
});

test("a filter keeps the selected rows that it shows, and sorting keeps all", async () => {
  const { page, close } = await openList("filtered", 12, ["item-00", "item-01", "item-10"]);
  const filter = page.getByRole("searchbox", { name: "Data ID" });
  await button(page, "Data ID").click();
  await button(page, "Data ID").click();
  await page.getByRole("row").nth(1).getByRole("link", { name: "item-11" }).waitFor();
  await selected(page, 3);
  await filter.fill("item-1");
  await selected(page, 1);
  await selectAllIs(page, ":indeterminate");
  await filter.fill("item-11");
  await page.getByText("1 configuration", { exact: true }).waitFor();
  await selectAllIs(page, ":not(:checked, :indeterminate)");
  await checkbox(page, "item-11").check();
  await selectAllIs(page, ":checked");
  await close();
});

test("Select all is not checked for a part of a long list, whose selection follows it too", async () => {
  const { page, close } = await openList("long", 1200);
  await checkbox(page, "Select all").click();
  await selected(page, "1,000");
  await page.getByText("Select at most 1,000 configurations.").waitFor();
  await selectAllIs(page, ":indeterminate:not(:checked)");
  // The page has never rendered this row.
  await remove("long", "item-0900");
  await selected(page, 999);
  await checkbox(page, "Select all").click();
  await selected(page, "1,000");
  await selectAllIs(page, ":indeterminate:not(:checked)");
  await checkbox(page, "Select all").click();
  await page.getByText("1,199 configurations").waitFor();
  await close();
});

test("the selections of a comparison and of instances follow their lists", async () => {
  await createNamespace(world.server, "compared");
  await world.server.fill("compared", 3);
  const { page, close } = await world.enter("/console/compare?ns=compared&with=public");
  await checkbox(page, "Select all").check();
  await page.getByRole("searchbox", { name: "Data ID" }).fill("item-1");
  await button(page, "Clone 1 to public").waitFor();

  const fields = { serviceName: "s", ip: "127.0.0.1", ephemeral: false };
  const instance = (method, port) => world.server.request(method, "/nacos/v1/ns/instance", { ...fields, port });
  for (const port of world.server.ports) await instance("POST", port);
  await page.goto("/console/service?ns=public&group=DEFAULT_GROUP&name=s");
  await checkbox(page, "Select all").check();
  await selected(page, 2);
  await instance("DELETE", world.server.ports[0]);
  await selected(page, 1);
  await close();
});
