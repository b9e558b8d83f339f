// The keys that changes touched, and the values of one key.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { configUrl } from "../config_pages.mjs";
import { assertAccessible, button, createUser, dialog, enterAs } from "../management.mjs";
import { startFixture } from "../user_actions.mjs";

let world;
before(async () => {
  world = await startFixture();
});
after(() => world?.end());

const publish = (id, content) => world.server.publish(id, content, { type: "yaml" });

test("the history names the keys of each change, and lists the values of one", async () => {
  await publish("pool.yaml", "db:\n  size: 10\n  idle: 1\n");
  await publish("pool.yaml", "db:\n  size: 50\n  wait: 2s\n");
  await publish("wide.yaml", Array.from({ length: 30 }, (_, at) => `spring.key${at}: 1\n`).join(""));
  await world.server.publish("broken.yaml", "a: [\n");
  const { page, close } = await world.enter("/console/changes", { bypassCSP: true });
  await page.getByRole("row", { name: "wide.yaml" }).getByText("and 25 more").waitFor();
  await page.getByRole("row", { name: "broken.yaml" }).getByText("could not be parsed").waitFor();
  await assertAccessible(page);
  await page.getByRole("row", { name: "−db.idle db.size +db.wait" }).getByRole("link").click();
  await page.getByText("The history goes back to the creation").waitFor();
  await assertAccessible(page);
  await button(page, "db.size").click();
  await dialog(page, "History of db.size").getByRole("row", { name: /nacos.*10 → 50/ }).waitFor();
  await assertAccessible(page);
  await close();
});

test("a busy node lists the changes, and says that their keys are unknown", async () => {
  const { page, close } = await world.enter("/console/configs");
  await page.route("**/quorate/v1/history?*", async (route) => {
    const json = await (await route.fetch()).json();
    for (const record of json.records) record.touched = { keys: [], total: 0, unknown: "unavailable" };
    await route.fulfill({ json: { ...json, isBusy: true } });
  });
  await page.getByRole("link", { name: "Changes", exact: true }).click();
  await page.getByRole("row", { name: "wide.yaml" }).getByText("the node is busy").waitFor();
  await close();
});

test("a masked writer sees uncompared keys, and the end of a trimmed history", async () => {
  // A config keeps at most 100 old versions.
  for (let n = 0; n < 105; n++) await publish("db.yaml", `password: Hunter2pass\nsize: ${n}\n`);
  await createUser(world.server, "writer", { "public:*:config/*": "m", "public:*:config/db.yaml": "w" });
  const { page, close } = await enterAs(world, "writer", configUrl("db.yaml", "&tab=history"));
  await page.locator(".version .touched-keys").getByText("password (not compared)").waitFor();
  await page.getByText("Earlier changes are no longer stored.").waitFor();
  await button(page, "password").click();
  await page.getByRole("dialog").getByText("<quorate:masked>").first().waitFor();
  assert.doesNotMatch(await page.content(), /Hunter/);
  await close();
});
