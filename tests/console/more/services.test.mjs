// Global search, bulk instance edits and subscribers.

import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { after, before, test } from "node:test";

import { editor, searchBox, startFixture } from "../user_actions.mjs";

let world;
before(async () => (world = await startFixture(3)));
after(() => world?.end());

const service = { groupName: "DEFAULT_GROUP", ephemeral: "false" };

async function register(serviceName) {
  for (const port of world.server.ports) {
    const instance = { ...service, serviceName, ip: "127.0.0.1", port, metadata: JSON.stringify({ zone: "a" }) };
    await world.server.request("POST", "/nacos/v3/admin/ns/instance", instance);
  }
}

test("search finds a service by name or instance address from any page", async () => {
  await register("catalog");
  const [port] = world.server.ports;
  const { page, close } = await world.enter("/console/cluster");
  for (const text of ["catal", `127.0.0.1:${port}`]) {
    await page.keyboard.press("Control+k");
    await page.getByRole("searchbox").fill(text);
    await page.getByRole("link", { name: "catalog" }).click();
    await page.getByRole("row", { name: `127.0.0.1:${port}` }).waitFor();
  }
  assert.equal(await page.getByRole("row").count(), 2);
  await close();
});

test("search links to further matches when many lines match", async () => {
  const lines = Array.from({ length: 20 }, (_, at) => `key-${at}=needle`);
  await world.server.publish("haystack.properties", lines.join("\n"), { type: "properties" });
  const { page, close } = await world.enter("/console/search");
  await searchBox(page).fill("needle");
  await page.getByRole("link", { name: "key-4=needle" }).waitFor();
  assert.equal(await page.getByRole("link", { name: "key-5=needle" }).count(), 0);
  await page.getByRole("link", { name: "More matches" }).click();
  await editor(page, "haystack.properties").waitFor();
  assert.match(page.url(), /line=6/);
  await close();
});

test("weight and metadata can be set on several instances at once", async () => {
  await register("cart");
  const { page, close } = await world.enter("/console/service?group=DEFAULT_GROUP&name=cart");
  await page.getByRole("checkbox", { name: "Select all" }).check();
  await page.getByText("2 selected").locator("..").getByRole("button", { name: "Edit" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Weight").fill("7");
  await dialog.getByLabel("Value 1").fill("b");
  await dialog.getByRole("button", { name: "Add entry" }).click();
  await dialog.getByLabel("Key 2").fill("zone");
  await dialog.getByText("Entry 2 needs a unique key.").waitFor();
  await dialog.getByLabel("Key 2").fill("canary");
  await dialog.getByLabel("Value 2").fill("yes");
  await dialog.getByRole("button", { name: "Save" }).click();
  await dialog.waitFor({ state: "detached" });
  for (const port of world.server.ports) {
    const row = page.getByRole("row", { name: `127.0.0.1:${port}` });
    await row.getByText("canary=yes", { exact: true }).waitFor();
    await row.getByText("zone=b", { exact: true }).waitFor();
    await row.getByRole("cell", { name: "7", exact: true }).waitFor();
  }
  await close();
});

test("a service's subscribers are listed", async (context) => {
  await register("prices");
  // Nacos 1.x clients subscribe with a UDP port.
  const socket = createSocket("udp4").bind(0, "127.0.0.1");
  context.after(() => socket.close());
  await once(socket, "listening");
  const { port } = socket.address();
  const params = { serviceName: "prices", udpPort: port, clientIP: "127.0.0.1", app: "till" };
  await world.server.request("GET", "/nacos/v1/ns/instance/list", params, { "User-Agent": "Nacos-Java-Client:v1.4.2" });
  const { page, close } = await world.enter("/console/service?group=DEFAULT_GROUP&name=prices");
  await page.getByRole("link", { name: "Subscribers" }).click();
  await page.getByRole("row", { name: `127.0.0.1:${port}` }).getByText("till").waitFor();
  await close();
});
