// The pages that list clients, with processes of a real SDK on each of three nodes.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { configUrl } from "../config_pages.mjs";
import { waitForVoters } from "../management.mjs";
import { installPythonSdk, startPython } from "../python_client.mjs";
import { until } from "../server.mjs";
import { startFixture } from "../user_actions.mjs";

const POLLED = { timeout: 45_000 };
const APPLICATIONS = [
  { name: "cart", ip: "127.0.1.1", dataId: "shop.yml", service: "stock" },
  // Only its config connection has the name.
  { name: "till", ip: "127.0.1.2", dataId: "shop.yml", service: "stock", namingName: "" },
  { name: "report", ip: "127.0.1.3", dataId: "shop.yml", listens: false },
  { name: "watcher", ip: "127.0.1.4", service: "stock" },
  // It must not get the name of another application.
  { name: "", ip: "127.0.1.5", service: "stock" },
];

let world;
const processes = [];
before(async () => {
  await installPythonSdk();
  world = await startFixture(3);
  const { server } = world;
  await waitForVoters(server);
  await server.publish("shop.yml", "a: 1");
  const instance = { serviceName: "stock", ip: "127.0.0.1", port: server.ports[0], ephemeral: false };
  await server.request("POST", "/nacos/v3/admin/ns/instance", instance);
  for (const [at, options] of APPLICATIONS.entries()) processes.push(await startPython(server, at % 3, options));
});
after(async () => {
  await Promise.all(processes.map((it) => it.kill()));
  await world?.end();
});

test("a service's subscribers have the names that the list of clients shows", async () => {
  const { page, close } = await world.enter("/console/service?group=DEFAULT_GROUP&name=stock&tab=subscribers");
  const callers = page.getByRole("table", { name: "Called by" });
  await callers.getByRole("row", { name: "Subscribed" }).nth(3).waitFor(POLLED);
  const names = async (ip) => callers.getByRole("row", { name: ip }).locator(".client-name").allInnerTexts();
  for (const { name, ip } of APPLICATIONS.filter((it) => it.service)) {
    // A client without a name is listed under its user.
    assert.deepEqual(await names(ip), [name || "nacos"], ip);
  }
  await page.goto("/console/clients");
  for (const { name } of APPLICATIONS) await page.getByRole("main").getByRole("link", { name: name || "nacos", exact: true }).waitFor();
  await close();
});

test("the Cluster page counts connections, of which a client can have two", async () => {
  const { page, close } = await world.enter("/console/cluster");
  const counts = page.locator('td[data-label="gRPC connections"]');
  const expected = APPLICATIONS.flatMap((it) => [it.dataId, it.service].filter(Boolean)).length;
  await counts.nth(2).waitFor();
  await until("the sum", async () => (await counts.allInnerTexts()).reduce((sum, it) => sum + Number(it), 0) === expected);
  await close();
});

test("a config's Clients tab has each process once, with its node and version, until it exits", async () => {
  const { page, close } = await world.enter(configUrl("shop.yml", "&tab=clients"));
  const table = page.getByRole("table", { name: "Clients" });
  const row = (name) => table.getByRole("row", { name });
  for (const name of [/cart.*127\.0\.1\.1.*Current.*Listens/, /till.*Current.*Listens/, /report.*Current.*Does not listen/])
    await row(name).waitFor(POLLED);
  const nodes = await table.locator('td[data-label="Node"]').allInnerTexts();
  assert.deepEqual([nodes.length, new Set(nodes).size], [3, 3]);

  const revision = (name) => row(name).locator('td[data-label="Revision"]').innerText().then(Number.parseInt);
  const first = await revision("cart");
  await world.server.publish("shop.yml", "a: 2");
  await row(/report.*Outdated/).waitFor(POLLED);
  for (const name of [/cart.*Current/, /till.*Current/])
    await until(`${name} has the new version`, async () => (await revision(name)) > first, POLLED.timeout);

  await processes[1].kill();
  await row("till").waitFor({ state: "detached", ...POLLED });
  await row("cart").waitFor();
  await close();
});
