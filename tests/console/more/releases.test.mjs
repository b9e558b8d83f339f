// Gray releases.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { listen } from "../client.mjs";
import { begin, editor, review, write } from "../person.mjs";

let world;
before(async () => (world = await begin()));
after(() => world?.end());

async function releaseToOne(id) {
  await world.server.publish(id, "old", { type: "text", desc: "stays" });
  const clients = [await listen(world.server, id, "10.2.0.1"), await listen(world.server, id, "10.2.0.2")];
  const opened = await world.enter(`/console/config?group=DEFAULT_GROUP&id=${id}`);
  const { page } = opened;
  await write(page, editor(page, id), "new");
  await page.getByRole("button", { name: "Review and publish" }).click();
  await review(page).getByText("Clients that will be told: 2").waitFor();
  await review(page).getByLabel("For some clients first").check();
  await review(page).getByLabel("10.2.0.1").check();
  await review(page).getByRole("button", { name: "Publish" }).click();
  await page.getByText("1 of 1 clients have it.").waitFor();
  await page.getByText("Clients that have another version: 1 (10.2.0.1)").waitFor();
  await clients[0].has("new");
  assert.equal(clients[1].content(), "old");
  assert.equal((await world.live(id)).content, "old");
  const close = () => Promise.all([opened.close(), ...clients.map((it) => it.stop())]);
  return { page, clients, close };
}

test("a gray release reaches the selected clients, and all clients after promotion", async () => {
  const { page, clients, close } = await releaseToOne("extended.txt");
  await page.getByRole("button", { name: "Give it to all" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Publish" }).click();
  await clients[1].has("new");
  await page.getByText("Clients that have another version").waitFor({ state: "detached" });
  const { content, desc } = await world.live("extended.txt");
  assert.deepEqual([content, desc], ["new", "stays"]);
  await close();
});

test("the client list shows outdated clients", async () => {
  await world.server.publish("behind.txt", "new", { type: "text" });
  const clients = [await listen(world.server, "behind.txt", "10.3.0.1"), await listen(world.server, "behind.txt", "10.3.0.2")];
  const { page, close } = await world.enter("/console/configs?q=behind");
  // A long-polling client updates too quickly to be observed as outdated.
  await page.route("**/quorate/v1/configs/clients?*", async (route) => {
    const response = await route.fetch();
    const told = await response.json();
    const late = (it) => ({ ...it, isCurrent: it.isCurrent && it.address !== "10.3.0.2" });
    await route.fulfill({ response, json: { ...told, current: told.current - 1, clients: told.clients.map(late) } });
  });
  await page.getByRole("link", { name: "behind.txt" }).click();
  await page.getByRole("link", { name: "Clients" }).click();
  await page.getByRole("row", { name: "10.3.0.1" }).getByText("current").waitFor();
  await page.getByRole("row", { name: "10.3.0.2" }).getByText("outdated").waitFor();
  await page.getByText("1 of 2 have what is live").waitFor();
  await close();
  await Promise.all(clients.map((it) => it.stop()));
});

test("a gray release can be stopped", async () => {
  const { page, clients, close } = await releaseToOne("ended.txt");
  await page.getByRole("button", { name: "End it" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "End it" }).click();
  await clients[0].has("old");
  await page.getByText("Clients that have another version").waitFor({ state: "detached" });
  await close();
});
