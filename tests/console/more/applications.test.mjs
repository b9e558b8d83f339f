// The view of one application, and the overview of one namespace.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { NARROW } from "../browser.mjs";
import { configUrl, navigateTo } from "../config_pages.mjs";
import { startProcess } from "../grpc_client.mjs";
import { assertAccessible, button, createNamespace, createUser, enterAs } from "../management.mjs";
import { startFixture } from "../user_actions.mjs";

const POLLED = { timeout: 45_000 };
const card = (page, name) => page.getByRole("region", { name, exact: true });
const row = (page, title, name) => card(page, title).getByRole("row", { name });

let world;
const processes = [];
async function run(...args) {
  processes.push(await startProcess(world.server, ...args));
  return processes.at(-1);
}

before(async () => {
  world = await startFixture();
  const { server } = world;
  await createNamespace(server, "bank");
  for (const id of ["shop.yml", "limits.yml"]) await server.publish(id, "a: 1");
  await run("stock", "10.7.0.9");
  const uses = { listens: ["shop.yml"], reads: ["limits.yml"], calls: ["stock"] };
  await run("shop", "10.7.0.1", uses);
  await server.publish("limits.yml", "a: 2", { note: "Raise the limit" });
  await run("shop", "10.7.0.2", uses);
  (await run("shop", "10.7.0.3", uses)).kill();
});
after(() => {
  for (const it of processes) it.kill();
  return world?.end();
});

test("Search leads to an application with its processes, versions, dependencies, changes and crashes", async () => {
  const { page, close } = await world.enter("/console/search?q=shop", { bypassCSP: true });
  await page.getByRole("link", { name: /shop.*Application/ }).click();
  await row(page, "Processes", /10\.7\.0\.1.*Connected/).waitFor();
  await row(page, "Processes", /10\.7\.0\.3.*Connection lost/).waitFor(POLLED);
  await row(
    page,
    "Configurations",
    /limits\.yml.*Holds revision \d+, current \d+ · Does not listen.*10\.7\.0\.1/,
  ).waitFor();
  await row(page, "Configurations", /shop\.yml.*Revision \d+ · Listens.*2 of 2/).waitFor();
  await row(page, "Services", /shop.*Registers/).waitFor();
  await row(page, "Dependencies", /stock.*Subscribes/).waitFor();
  await row(page, "Recent changes and crashes", "Raise the limit").waitFor();
  assert.match(await card(page, "Recent changes and crashes").innerText(), /Connection lost.*10\.7\.0\.3.*Raise/s);
  await assertAccessible(page);
  await button(page, "中文").click();
  await page.setViewportSize(NARROW);
  await card(page, "进程").getByText("连接丢失").waitFor();
  await assertAccessible(page);
  await close();
});

test("an instance and the links to the former Listeners and Readers tabs lead to the same application", async () => {
  const { page, close } = await world.enter("/console/service?group=DEFAULT_GROUP&name=shop");
  await page.getByRole("link", { name: "10.7.0.2:8080" }).click();
  await page.getByRole("heading", { name: "shop" }).waitFor();
  await run("report", "10.7.0.4", { reads: ["shop.yml"] });
  for (const tab of ["listeners", "readers"]) {
    await page.goto(configUrl("shop.yml", `&tab=${tab}`));
    await page.getByRole("row", { name: /shop.*10\.7\.0\.1.*2\.5\.1.*Up to date/ }).waitFor();
    await page.getByRole("row", { name: /report.*Does not listen/ }).waitFor();
    assert.equal(await page.getByRole("row", { name: "10.7.0.1" }).count(), 1);
  }
  await close();
});

test("the overview groups a client's problems and follows the namespace selector", async () => {
  const { server } = world;
  const listens = ["fees.yml", "rates.yml"];
  for (const id of listens) await server.publish(id, "a: 1", { namespaceId: "bank" });
  for (const content of ["a: 1", "a: 2"]) await server.publish("ledger.yml", content, { namespaceId: "bank" });
  const ledger = await run("ledger", "10.8.0.1", { namespace: "bank", listens: ["ledger.yml"] });
  await run("teller", "10.8.0.2", { namespace: "bank", listens, calls: ["ledger"] });
  ledger.kill();
  for (const dataId of listens)
    await server.request("DELETE", "/v3/console/cs/config", {
      namespaceId: "bank",
      groupName: "DEFAULT_GROUP",
      dataId,
    });
  const { page, close } = await world.enter("/console/");
  const down = (count) => page.getByRole("group", { name: "Services down" }).getByText(count, { exact: true });
  await down("1").waitFor(POLLED);
  await page.getByRole("link", { name: /^revision \d+ of ledger\.yml$/ }).waitFor(POLLED);
  const client = card(page, "Problems").getByRole("listitem").filter({ hasText: "Client teller" });
  for (const id of listens) await client.getByText(`${id} was deleted by nacos`).waitFor(POLLED);
  assert.equal(await client.count(), 1);

  await page.getByLabel("Only in public").check();
  await down("0").waitFor();
  await page.getByText("No problems found.").waitFor();
  await page.getByRole("combobox", { name: "Namespace" }).selectOption("bank");
  await card(page, "Recent changes").getByText("fees.yml").first().waitFor();
  assert.equal(await page.getByText("shop.yml").count(), 0);
  await client.getByRole("link").click();
  await row(page, "Configurations", "fees.yml was deleted by nacos").waitFor();
  assert.equal(await page.getByText("fees.yml was deleted").count(), 1);
  await close();
});

test("another team does not find the application", async () => {
  await createUser(world.server, "banker", { "bank:*:*": "r" });
  await run("vault", "10.8.0.3", { namespace: "bank" });
  const { page, close } = await enterAs(world, "banker", "/console/client?name=shop");
  await page.getByText("Client not found").waitFor();
  await navigateTo(page, "Clients");
  await page.getByRole("link", { name: "vault" }).waitFor();
  assert.equal(await page.getByText("shop").count(), 0);
  await close();
});

test("the list has one row per application, counts SDK versions, and has a pager that is readable in dark mode", async () => {
  const token = await world.server.logIn();
  for (let at = 100; at <= 200; at++) await run(`worker-${at}`, `10.9.0.${at}`, { token, version: "3.0.3" });
  const { page, close } = await world.enter("/console/clients", { bypassCSP: true, colorScheme: "dark" });
  await page.getByRole("row", { name: /shop public 3 .*Crashes in the last hour: 1/ }).waitFor();
  await button(page, "Java 3.0.3 × 101").click();
  await page.getByText("Applications: 101.").waitFor();
  await button(page, "Next page").click();
  await page.getByRole("link", { name: "worker-200" }).waitFor();
  await assertAccessible(page);
  await close();
});
