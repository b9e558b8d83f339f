// A retry after a lost response recognizes its own write, and no other.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { configUrl, confirm, navigateTo, reviewEdit } from "../config_pages.mjs";
import { button, createNamespace, createUser, dialog, enterAs, field, postJson, waitForVoters } from "../management.mjs";
import { editor, review, startFixture, write } from "../user_actions.mjs";

let world;
let server;
before(async () => {
  world = await startFixture();
  server = world.server;
  await waitForVoters(server);
  await createUser(server, "author", { "*:*:config/*": "rw" });
});
after(() => world?.end());

const CHANGES = "POST /quorate/v1/changes";
const get = async (path, params) => JSON.parse(await server.request("GET", `/quorate/v1/${path}`, params));
const countChanges = async (dataId) => (await get("history", { group: "DEFAULT_GROUP", dataId })).records.length;

/** Clicks a button, and loses the response to its write. Unless `isDelivered`, the request is lost too. */
async function loseResponse(page, form, action, operation, isDelivered = true) {
  const [method, path] = operation.split(" ");
  const matches = ({ pathname, searchParams }) => pathname === path && !searchParams.has("plan");
  let isLost = false;
  await page.route(matches, async (route) => {
    if (isLost || route.request().method() !== method) return route.fallback();
    isLost = true;
    if (isDelivered) assert.ok((await route.fetch()).ok());
    return route.abort();
  });
  await button(form, action).click();
  await form.getByText("The server did not respond").waitFor();
}

async function openConfig(id) {
  await server.publish(id, "old");
  return await enterAs(world, "author", configUrl(id));
}

test("a repeated publish reports success, ends the draft and can be undone", async () => {
  for (const [id, isDelivered] of [["applied.txt", true], ["dropped.txt", false]]) {
    const { page, close } = await openConfig(id);
    const form = await reviewEdit(page, id, "new");
    await loseResponse(page, form, "Publish", CHANGES, isDelivered);
    await confirm(form, "Publish");
    await page.getByText(`Published ${id} to public.`).waitFor();
    assert.equal(await button(page, "Discard draft").count(), 0);
    assert.equal(await countChanges(id), 2);
    await button(page, "Undo").click();
    await confirm(page.getByRole("dialog"), "Roll back");
    assert.equal((await world.live(id)).content, "old");
    await close();
  }
});

test("a repeated publish keeps a change that followed its first attempt", async () => {
  const { page, close } = await openConfig("overtaken.txt");
  const form = await reviewEdit(page, "overtaken.txt", "new");
  await loseResponse(page, form, "Publish", CHANGES);
  await server.publish("overtaken.txt", "newer");
  await confirm(form, "Publish");
  assert.equal((await world.live("overtaken.txt")).content, "newer");
  await close();
});

test("another user's write is not taken for the lost one", async () => {
  for (const theirs of ["other", "new"]) {
    const id = `${theirs}-by-them.txt`;
    const { page, close } = await openConfig(id);
    const form = await reviewEdit(page, id, "new");
    await loseResponse(page, form, "Publish", CHANGES, false);
    await server.publish(id, theirs);
    await button(form, "Publish").click();
    await form.getByText(`Nothing was published, because ${id} changed`).waitFor();
    await close();
  }
});

test("a repeated batch publish reports success", async () => {
  await server.publish("batch-2.txt", "old");
  const { page, close } = await openConfig("batch-1.txt");
  await write(page, editor(page, "batch-1.txt"), "new");
  await navigateTo(page, "Configurations");
  await page.getByRole("link", { name: "batch-2.txt" }).click();
  await write(page, editor(page, "batch-2.txt"), "new");
  await navigateTo(page, "Changes");
  await button(page, "Review and publish all 2").click();
  await loseResponse(page, review(page), "Publish all 2", CHANGES);
  await confirm(review(page), "Publish all 2");
  await page.getByText("Published 2 configurations to public.").waitFor();
  assert.equal(await page.getByText("Your drafts", { exact: true }).count(), 0);
  assert.equal(await countChanges("batch-2.txt"), 2);
  await close();
});

test("a repeated creation reports success", async () => {
  const { page, close } = await enterAs(world, "author", "/console/new");
  await field(page, "Data ID").fill("created.yaml");
  await write(page, page.getByRole("textbox", { name: /^Content/ }), "a: 1");
  await loseResponse(page, page, "Publish", CHANGES);
  await button(page, "Publish").click();
  await page.getByText("Published created.yaml to public.").waitFor();
  await close();
});

test("a gray release is started, updated and promoted although each response is lost", async () => {
  const { page, close } = await openConfig("gray.txt");
  const form = review(page);
  await write(page, editor(page, "gray.txt"), "gray");
  await button(page, "Start gray release").click();
  await form.getByLabel("Client IP addresses").fill("127.0.0.9 127.0.0.8");
  await loseResponse(page, form, "Start gray release", "POST /v3/console/cs/config");
  await confirm(form, "Start gray release");
  await page.getByText("Started the gray release of gray.txt").waitFor();
  assert.equal(await button(page, "Discard draft").count(), 0);

  await button(page, "Edit").click();
  await write(page, editor(form, "gray.txt").last(), "gray 2");
  await loseResponse(page, form, "Update gray release", "POST /v3/console/cs/config");
  await confirm(form, "Update gray release");

  await button(page, "Promote").click();
  await loseResponse(page, form, "Promote", CHANGES);
  await loseResponse(page, form, "Promote", "DELETE /quorate/v1/gray/release");
  await confirm(form, "Promote");
  await page.getByText("Promoted the gray release of gray.txt").waitFor();
  assert.equal((await world.live("gray.txt")).content, "gray 2");
  assert.equal((await get("gray", { dataId: "gray.txt" })).releases.length, 0);
  await close();
});

test("a repeated stop of a gray release reports success", async () => {
  await server.publish("stopped.txt", "gray", { tag: "canary" });
  const { page, close } = await openConfig("stopped.txt");
  await button(page, "Stop gray release").click();
  const form = dialog(page, "Stop gray release of stopped.txt in public?");
  await loseResponse(page, form, "Stop gray release", "DELETE /quorate/v1/gray/release");
  await confirm(form, "Stop gray release");
  await page.getByText("Stopped the gray release of stopped.txt").waitFor();
  await close();
});

test("a request for approval is made once, even from a new dialog, and again after it was canceled", async () => {
  await createNamespace(server, "guarded");
  await server.publish("app.txt", "old", { namespaceId: "guarded" });
  const policy = JSON.stringify({ rules: [{ approvals: 1 }] });
  await server.publish("policy.json", policy, { namespaceId: "guarded", groupName: "QUORATE", type: "json" });
  const { page, close } = await enterAs(world, "author", configUrl("app.txt", "&ns=guarded"));
  const states = async () => (await get("rollouts", { namespace: "guarded" })).rollouts.map((it) => it.state);
  const form = await reviewEdit(page, "app.txt", "new");
  await loseResponse(page, form, "Request approval", "POST /quorate/v1/rollouts");
  await confirm(form, "Cancel");
  await button(page, "Review and publish").click();
  await confirm(form, "Request approval");
  assert.deepEqual(await states(), ["pending"]);

  const [{ id }] = (await get("rollouts", { namespace: "guarded" })).rollouts;
  await postJson(server, `/quorate/v1/rollouts/${id}/abort`, {});
  await page.getByRole("link", { name: "Open configuration" }).click();
  await confirm(await reviewEdit(page, "app.txt", "new"), "Request approval");
  assert.equal((await states()).length, 2);
  await close();
});
