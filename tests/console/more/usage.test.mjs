// The readers of configs, unused configs, and the callers of services.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { tab } from "../config_pages.mjs";
import { assertAccessible, button } from "../management.mjs";
import { startFixture } from "../user_actions.mjs";

let world;
before(async () => {
  world = await startFixture();
  for (const id of ["abandoned.txt", "billing.txt"]) await world.server.publish(id, "x");
  const params = { dataId: "billing.txt", group: "DEFAULT_GROUP" };
  await world.server.request("GET", "/nacos/v1/cs/configs", params, { "Client-AppName": "<b>cron</b>" });
});
after(() => world?.end());

const LAST_READ = /Last read .* by <b>cron<\/b>/;

test("a config's readers are on its page and in the delete confirmation", async () => {
  const { page, close } = await world.enter("/console/configs");
  await page.getByRole("link", { name: "billing.txt" }).click();
  await tab(page, "Clients").click();
  await page.getByText("No known running clients").waitFor();
  await page.getByText("Past use", { exact: true }).click();
  await page.getByRole("cell", { name: "<b>cron</b>" }).waitFor();
  assert.equal(await page.getByRole("row").count(), 2);
  await assertAccessible(page);
  await button(page, "Delete").click();
  await page.getByRole("dialog").getByText(LAST_READ).waitFor();
  await close();
});

test("a bulk delete lists the used configs first", async () => {
  const { page, close } = await world.enter("/console/configs");
  for (const name of ["abandoned.txt", "billing.txt"]) await page.getByRole("checkbox", { name }).check();
  await button(page, "Delete").click();
  await page.getByText("Use is recorded for 1 of 2").waitFor();
  assert.match(await page.getByRole("dialog").getByRole("listitem").first().innerText(), LAST_READ);
  await close();
});

test("the unused filter lists nothing after a short observation, unless forced", async () => {
  const { page, close } = await world.enter("/console/configs");
  await page.getByLabel("Usage").selectOption("30d");
  await page.getByText(/records for this period are incomplete.*Observation began/).waitFor();
  await page.getByRole("link", { name: "abandoned.txt" }).waitFor({ state: "detached" });
  await button(page, "Show anyway").click();
  await page.getByRole("link", { name: "abandoned.txt" }).waitFor();
  assert.equal(await page.getByRole("link", { name: "billing.txt" }).count(), 0);
  await close();
});

test("the graph leads from a service to its dependency and shows polling callers", async () => {
  for (const [serviceName, ip] of Object.entries({ web: "127.0.0.8", orders: "127.0.0.9" })) {
    await world.server.request("POST", "/nacos/v1/ns/instance", { serviceName, ip, port: 80 });
  }
  await world.server.request("GET", "/nacos/v1/ns/instance/list", { serviceName: "orders", clientIP: "127.0.0.8" });
  const { page, close } = await world.enter("/console/service?group=DEFAULT_GROUP&name=web&tab=subscribers");
  await page.getByRole("figure").getByRole("link", { name: "orders" }).click();
  await page.getByRole("row", { name: /web.*127\.0\.0\.8.*HTTP/ }).waitFor();
  await assertAccessible(page);
  await close();
});

test("a service that does not exist still lists its callers", async () => {
  await world.server.request("GET", "/nacos/v1/ns/instance/list", { serviceName: "ledgr", app: "till" });
  const { page, close } = await world.enter("/console/service?group=DEFAULT_GROUP&name=ledgr&tab=subscribers");
  await page.getByText("Service not found").waitFor();
  await page.getByRole("cell", { name: "till" }).waitFor();
  await close();
});
