// The view of one application, and the overview of one namespace.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { NARROW } from "../browser.mjs";
import { configUrl, navigateTo } from "../config_pages.mjs";
import { startProcess } from "../grpc_client.mjs";
import { assertAccessible, button, createNamespace, createUser, enterAs } from "../management.mjs";
import { searchBox, startFixture } from "../user_actions.mjs";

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
  const { page, close } = await world.enter("/console/search", { bypassCSP: true });
  await searchBox(page).fill("shop");
  await page.getByRole("link", { name: /shop.*Application/ }).click();
  await row(page, "Processes", /10\.7\.0\.1.*Connected/).waitFor();
  await row(page, "Processes", /10\.7\.0\.3.*Connection lost/).waitFor(POLLED);
  await row(
    page,
    "Configurations",
    /limits\.yml.*Outdated · Holds revision \d+, current \d+ · Does not listen.*10\.7\.0\.1/,
  ).waitFor();
  await row(page, "Configurations", /shop\.yml.*Revision \d+ · Listens.*2 of 2/).waitFor();
  await row(page, "Services", /shop.*Healthy.*10\.7\.0\.1:8080.*10\.7\.0\.2:8080/).waitFor();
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

test("an instance and a config's Clients tab lead to the same application", async () => {
  const { page, close } = await world.enter("/console/service?group=DEFAULT_GROUP&name=shop");
  await page.getByRole("link", { name: "10.7.0.2:8080" }).click();
  await page.getByRole("heading", { name: "shop" }).waitFor();
  await run("report", "10.7.0.4", { reads: ["shop.yml"] });
  await page.goto(configUrl("shop.yml", "&tab=clients"));
  const running = page.getByRole("table", { name: "Clients" });
  await running.getByRole("row", { name: /shop.*10\.7\.0\.1.*Current.*Listens/ }).waitFor();
  await running.getByRole("row", { name: /report.*Current.*Does not listen/ }).waitFor();
  assert.equal(await running.getByRole("row", { name: "10.7.0.1" }).count(), 1);
  await page.locator(".past-use summary").click();
  await page.getByRole("table", { name: "Past use" }).getByRole("row", { name: /10\.7\.0\.3.*2\.5\.1/ }).waitFor();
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

test("an outage counts for its application, and not for a caller or a crash that Overview ignores", async () => {
  await createNamespace(world.server, "post");
  const namespace = "post";
  const parcels = await run("parcels", "10.6.0.1", { namespace });
  await run("counter", "10.6.0.2", { namespace, calls: ["parcels"] });
  await run("sorter", "10.6.0.3", { namespace });
  (await run("sorter", "10.6.0.4", { namespace })).kill();
  const { page, close } = await world.enter("/console/clients?ns=post&here=1", { bypassCSP: true });
  const application = (name) => page.getByRole("row").filter({ has: page.getByRole("link", { name, exact: true }) });
  const alarming = page.locator(".page :is(.dot.bad, .dot.warn)");
  await application("sorter").getByText("Crashes in the last hour: 1").waitFor(POLLED);
  await page.getByText("Applications with problems: 0.").waitFor();
  assert.equal(await alarming.count(), 0);

  parcels.kill();
  await application("parcels").getByText("Service post/DEFAULT_GROUP/parcels is down").waitFor(POLLED);
  await application("counter").getByText("parcels has been down since").waitFor(POLLED);
  await page.getByText("Applications: 3. Clients: 4. Applications with problems: 1.").waitFor();
  assert.equal(await alarming.count(), 1);
  await page.getByLabel("Only with problems").check();
  await page.getByText("Applications: 1. Clients: 1. Applications with problems: 1.").waitFor();

  await page.getByRole("link", { name: "parcels", exact: true }).click();
  await row(page, "Services", /parcels.*Down.*No instances/).waitFor();
  const problem = card(page, "Services").getByRole("listitem");
  await problem.getByText("start it again").waitFor();
  assert.match(await page.locator(".page").getByRole("region").first().innerText(), /^Services/);
  await assertAccessible(page);
  await run("parcels", "10.6.0.5", { namespace });
  await row(page, "Services", /parcels.*Healthy.*10\.6\.0\.5:8080/).waitFor(POLLED);
  await problem.waitFor({ state: "detached", ...POLLED });
  await close();
});

test("the list links to an outage that belongs to no listed application", async () => {
  await createNamespace(world.server, "depot");
  const instance = { namespaceId: "depot", serviceName: "legacy", ip: "127.0.0.1", port: 1, ephemeral: false };
  await world.server.request("POST", "/nacos/v1/ns/instance", { ...instance, enabled: false });
  await run("loader", "10.6.1.1", { namespace: "depot", calls: ["legacy"] });
  const { page, close } = await world.enter("/console/clients?ns=depot&here=1");
  await page.getByRole("link", { name: "Other problems on Overview: 1" }).click(POLLED);
  await card(page, "Problems").getByText("Service depot/DEFAULT_GROUP/legacy is down").waitFor();
  await close();
});

test("a user who can read only configurations sees no service of an application", async () => {
  await createUser(world.server, "editor", { "public:*:config/*": "r" });
  const { page, close } = await enterAs(world, "editor", "/console/client?name=shop");
  await page.getByText(/^Client not found$|^shop\.yml$/).first().waitFor();
  assert.doesNotMatch(await page.locator(".page").innerText(), /Registered addresses|:8080/);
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
