// Gray releases.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { accessibilityViolations } from "../browser.mjs";
import { listen } from "../client.mjs";
import { button, configUrl, confirm, navigateTo, reviewEdit, tab } from "../config_pages.mjs";
import { startFixture, editor, review, write } from "../user_actions.mjs";

let world;
let server;
before(async () => {
  world = await startFixture(3);
  server = world.server;
});
after(() => world?.end());

const banner = (page) => page.getByRole("note").filter({ hasText: "Gray release active" });

/** Returns the content that a client with these headers receives. */
const receivedBy = (dataId, headers) =>
  server.request("GET", "/nacos/v1/cs/configs", { dataId, group: "DEFAULT_GROUP" }, headers);
const receivedAt = (dataId, address) => receivedBy(dataId, { "X-Forwarded-For": address });

async function releaseToOne(id) {
  await server.publish(id, "old", { type: "text", desc: "stays" });
  const clients = [await listen(server, id, "10.2.0.1"), await listen(server, id, "10.2.0.2")];
  const opened = await world.enter(configUrl(id));
  const { page } = opened;
  const dialog = await reviewEdit(page, id, "new");
  await dialog.getByText("2 listeners will be notified").waitFor();
  await button(dialog, "Gray release…").click();
  await dialog.getByRole("checkbox", { name: "10.2.0.1" }).check();
  await confirm(dialog, "Start gray release");
  await page.getByText("Listeners up to date: 1 of 1.").waitFor();
  await banner(page).getByText("10.2.0.1").waitFor();
  await clients[0].has("new");
  assert.equal(clients[1].content(), "old");
  assert.equal((await world.live(id)).content, "old");
  const close = () => Promise.all([opened.close(), ...clients.map((it) => it.stop())]);
  return { page, clients, close };
}

test("a gray release reaches the picked clients, and all clients after promotion", async () => {
  const { page, clients, close } = await releaseToOne("promoted.txt");
  await button(page, "Promote").click();
  await confirm(page.getByRole("dialog", { name: "Promote gray release of promoted.txt in public" }), "Promote");
  await clients[1].has("new");
  await banner(page).waitFor({ state: "detached" });
  const { content, desc } = await world.live("promoted.txt");
  assert.deepEqual([content, desc], ["new", "stays"]);
  await close();
});

test("stopping a gray release reports the result and offers no Undo", async () => {
  const { page, clients, close } = await releaseToOne("stopped.txt");
  await button(page, "Stop gray release").click();
  const dialog = page.getByRole("dialog", { name: "Stop gray release of stopped.txt in public?" });
  await dialog.getByLabel("Note (optional)").fill("error rate rose");
  await confirm(dialog, "Stop gray release");
  await page.getByText("Stopped the gray release of stopped.txt in public.").waitFor();
  assert.equal(await button(page, "Undo").count(), 0);
  await clients[0].has("old");
  await banner(page).waitFor({ state: "detached" });
  await tab(page, "History").click();
  await page.getByRole("button", { name: /Gray release ended.*error rate rose/ }).waitFor();
  await close();
});

test("typed addresses are validated, need no connected client, and can be widened", async () => {
  await server.publish("typed.txt", "old", { type: "text" });
  const { page, close } = await world.enter(configUrl("typed.txt"), { bypassCSP: true });
  await button(page, "Start gray release").click();
  const dialog = review(page);
  await dialog.getByText("No client is connected.").waitFor();
  await write(page, editor(dialog, "typed.txt").last(), "gray");
  const addresses = dialog.getByLabel("Client IP addresses");
  for (const invalid of ["10.0.0.256", "10.0.0.0/24", "10.0.0", "010.0.0.1", "web-1", "1::2::3"]) {
    await addresses.fill(`10.0.0.1, ${invalid}`);
    await dialog.getByText(`Not an IP address: ${invalid}.`).waitFor();
    assert.ok(await button(dialog, "Start gray release").isDisabled());
  }
  await addresses.fill(' 10.0.0.1 ，10.0.0.2:8080;\n["10.0.0.3", "10.0.0.1"]\t[2001:DB8::1]:80,');
  await dialog.getByLabel("Note (optional)").fill("first wave");
  assert.deepEqual(await accessibilityViolations(page), []);
  await confirm(dialog, "Start gray release");
  await banner(page).getByText("10.0.0.1, 10.0.0.2, 10.0.0.3, 2001:db8::1", { exact: true }).waitFor();
  for (const address of ["10.0.0.2", "10.0.0.3", "2001:db8::1", "2001:db8:0:0:0:0:0:1"]) {
    assert.equal(await receivedAt("typed.txt", address), "gray", address);
  }
  assert.equal(await receivedAt("typed.txt", "10.0.0.4"), "old");

  await button(banner(page), "Edit").click();
  await addresses.fill(`${await addresses.inputValue()} 10.0.0.4`);
  await write(page, editor(dialog, "typed.txt").last(), "gray 2");
  await confirm(dialog, "Update gray release");
  for (const address of ["10.0.0.1", "10.0.0.4"]) assert.equal(await receivedAt("typed.txt", address), "gray 2");
  await tab(page, "History").click();
  await page.getByRole("button", { name: /Gray release started.*first wave/ }).waitFor();
  assert.equal(await page.getByText("Gray release ended").count(), 0);
  await close();
});

test("a release by tag is listed on the Gray releases page and promoted from there", async () => {
  await server.publish("tagged.txt", "old", { type: "text" });
  const { page, close } = await world.enter(configUrl("tagged.txt"), { bypassCSP: true });
  await write(page, editor(page, "tagged.txt"), "canary content");
  await button(page, "Start gray release").click();
  const dialog = review(page);
  await dialog.getByRole("radio", { name: "Tag" }).check();
  await dialog.getByLabel("Client tag").fill("two words");
  await dialog.getByText("A tag has at most 16 characters").waitFor();
  await dialog.getByLabel("Client tag").fill(" canary ");
  await confirm(dialog, "Start gray release");
  assert.equal(await receivedBy("tagged.txt", { "Vipserver-Tag": "canary" }), "canary content");
  assert.equal(await receivedBy("tagged.txt", {}), "old");
  await navigateTo(page, "Gray releases");
  const row = page.getByRole("row", { name: "tagged.txt" });
  await row.getByText("canary").waitFor();
  assert.deepEqual(await accessibilityViolations(page), []);
  await button(row, "View diff").click();
  await page.getByRole("dialog").getByText("canary content").waitFor();
  await page.keyboard.press("Escape");
  await button(row, "Promote").click();
  await confirm(dialog, "Promote");
  await row.waitFor({ state: "detached" });
  assert.equal(await receivedBy("tagged.txt", {}), "canary content");
  await close();
});
