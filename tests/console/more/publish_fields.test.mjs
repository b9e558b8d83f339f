// The type and the data key that each way of publishing sends with edited content.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { button, configUrl, confirm, keepMine, navigateTo, reviewEdit } from "../config_pages.mjs";
import { field } from "../management.mjs";
import { until } from "../server.mjs";
import { editor, review, startFixture, write } from "../user_actions.mjs";

let world;
let server;
before(async () => {
  world = await startFixture();
  server = world.server;
});
after(() => world?.end());

/** Confirms the open dialog, and returns the fields of its publish request. */
async function send(page, action) {
  const isPublish = (it) => it.method() === "POST" && /\/(changes|rollouts|cs\/config)$/.test(it.url());
  const [request] = await Promise.all([page.waitForRequest(isPublish), confirm(page.getByRole("dialog"), action)]);
  const body = request.postDataJSON();
  return body.changes?.[0].publish ?? body;
}

async function startGray(page, action) {
  await button(review(page), "Gray release…").click();
  await review(page).getByRole("textbox", { name: "IP addresses" }).fill("10.2.0.1");
  return send(page, action);
}

/**
 * Each function publishes the draft of the open config to all clients, and returns the requests' fields. `resolve`
 * receives the review dialog.
 */
const WAYS = {
  async review(page, resolve) {
    await button(page, "Review and publish").click();
    await resolve?.(review(page));
    return [await send(page, /^(Publish|Overwrite)$/)];
  },
  async batch(page, resolve) {
    await navigateTo(page, "Changes");
    await button(page, /^Review and publish/).click();
    await resolve?.(review(page));
    return [await send(page, /^(Publish|Overwrite)$/)];
  },
  async gray(page, resolve) {
    await button(page, "Review and publish").click();
    await resolve?.(review(page));
    const started = await startGray(page, /start gray release|overwrite/i);
    await button(page, "Promote").click();
    return [started, await send(page, "Promote")];
  },
  async rollout(page, resolve) {
    await button(page, "Review and publish").click();
    await resolve?.(review(page));
    await review(page).getByRole("radio", { name: /^Staged/ }).check();
    const started = await send(page, "Start rollout");
    await button(page, "Promote").click();
    await confirm(page.getByRole("dialog"), "Promote");
    return [started];
  },
};

for (const [way, publish] of Object.entries(WAYS)) {
  test(`${way}: an edit sends neither the stored type text nor the stored data key`, async () => {
    const id = `${way}.YML`;
    await server.publish(id, "a: 1\n", { type: "text" });
    const { page, close } = await world.enter(configUrl(id));
    await write(page, editor(page, id), "a: 2\n");
    await server.publish(id, "c2VhbGVk", { type: "text", encryptedDataKey: "old" });
    await page.getByText("Encrypted by a client.").waitFor();
    for (const sent of await publish(page, keepMine)) assert.deepEqual([sent.type, sent.encryptedDataKey], [undefined, ""]);
    await until("the new content", async () => (await world.live(id)).content === "a: 2\n");
    const { type, encryptedDataKey } = await world.live(id);
    assert.deepEqual([type, encryptedDataKey ?? ""], ["text", ""]);
    await close();
  });
}

test("the extension decides the format, unless the user chooses text for this edit or rolls back", async () => {
  await server.publish("chosen.yaml", "a: 1\n", { type: "text" });
  const { page, close } = await world.enter(configUrl("chosen.yaml"));
  const box = editor(page, "chosen.yaml");
  await box.locator(".cm-line span").first().waitFor();
  for (const way of ["gray", "review"]) {
    await write(page, box, `${way}: [`);
    await page.getByText(/^Invalid YAML/).waitFor();
    await field(page, "Format").selectOption("text");
    for (const sent of await WAYS[way](page)) assert.equal(sent.type, "text");
    await button(page, "Review and publish").waitFor({ state: "detached" });
    assert.equal(await field(page, "Format").locator(":checked").innerText(), "yaml (auto)");
    await box.getByText(way).waitFor();
  }
  await button(page, "Undo").last().click();
  await confirm(page.getByRole("dialog"), "Roll back");
  const { content, type } = await world.live("chosen.yaml");
  assert.deepEqual([content, type], ["gray: [", "text"]);
  await close();
});

test("a review warns that it clears a data key, and a draft with ciphertext stays read-only", async () => {
  await server.publish("sealed", "plain");
  const { page, close } = await world.enter(configUrl("sealed"));
  await write(page, editor(page, "sealed"), "edited");
  await field(page, "Description").fill("stays in the draft");
  await server.publish("sealed", "c2VhbGVk", { encryptedDataKey: "old" });
  await button(page, "Review and publish").click();
  await review(page).getByText("This change clears the data key").waitFor();
  await keepMine(review(page));
  await startGray(page, /overwrite/i);
  await server.request("DELETE", "/v3/console/cs/config", { dataId: "sealed", groupName: "DEFAULT_GROUP" });
  await page.getByText("Encrypted by a client.").waitFor({ state: "detached" });
  await editor(page, "sealed").click();
  await page.keyboard.type("typed");
  assert.equal(await editor(page, "sealed").innerText(), "c2VhbGVk");
  await close();
});

const COMMENTED = '{\n  // line\n  "a": 1 /* block */\n}';

test("JSON with comments can be published", async () => {
  await server.publish("commented.json", "{}", { type: "json" });
  const { page, close } = await world.enter(configUrl("commented.json"));
  const form = await reviewEdit(page, "commented.json", COMMENTED);
  await field(form, "Publish anyway").check();
  await confirm(form, "Publish");
  assert.equal((await world.live("commented.json")).content, COMMENTED);
  await close();
});

test("the syntax check names a comment in JSON", async () => {
  await server.publish("named.json", COMMENTED, { type: "json" });
  const { page, close } = await world.enter(configUrl("named.json"));
  await page.getByText(/line 2.*comment/i).waitFor();
  await close();
});

test("a review warns about a schema that matches no config", async () => {
  await server.publish("validation.json", "{}", { type: "json", groupName: "QUORATE" });
  const { page, close } = await world.enter(configUrl("validation.json").replace("DEFAULT_GROUP", "QUORATE"));
  const dialog = await reviewEdit(page, "validation.json", '{"schemas": [{"dataId": "typo", "schema": true}]}');
  await dialog.getByText(/"typo"\) matches no existing configuration/).waitFor();
  await close();
});
