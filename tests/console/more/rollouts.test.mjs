// Staged and scheduled rollouts, and gray releases by label.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { NARROW } from "../browser.mjs";
import { listen } from "../client.mjs";
import { configUrl, confirm, navigateTo, reviewEdit, tab } from "../config_pages.mjs";
import {
  assertAccessible,
  button,
  createNamespace,
  dialog,
  field,
  postJson,
  submit,
  waitForVoters,
} from "../management.mjs";
import { until } from "../server.mjs";
import { countClicks, editor, review, startFixture, write } from "../user_actions.mjs";

let world;
let server;
before(async () => {
  world = await startFixture(3, ["--rollout-check-interval", "250ms"]);
  server = world.server;
  await waitForVoters(server);
});
after(() => world?.end());

const ROLLOUT_TIMEOUT = { timeout: 45_000 };
const card = (page, name) => page.getByRole("region", { name, exact: true });
const state = (page, name) => page.locator(".page-title").getByText(name, { exact: true });
const method = (form, name) => form.getByRole("radio", { name: new RegExp(`^${name}`) });
const contents = (clients) => clients.map((it) => it.content()).toSorted();

/** Publishes `old`, and connects four clients that stop when the test ends. */
async function withClients(t, id, subnet, options) {
  await server.publish(id, "old", { type: "text" });
  const clients = [];
  for (const host of [1, 2, 3, 4]) clients.push(await listen(server, id, `10.${subnet}.0.${host}`, options));
  t.after(() => Promise.all(clients.map((it) => it.stop())));
  return clients;
}

async function startRollout(id, content, steps) {
  const changes = [{ publish: { group: "DEFAULT_GROUP", dataId: id, content, type: "text" } }];
  const rollout = await postJson(server, "/quorate/v1/rollouts", { changes, strategy: { steps } });
  return `/console/rollout?rollout=${rollout.id}`;
}

const SLOW_STEPS = [
  { count: 1, bake: "1h" },
  { percent: 100, bake: "1h" },
];

test("a staged publish reaches one client, waits at a manual step, completes and is reverted", async (t) => {
  const clients = await withClients(t, "staged.txt", 1);
  const { page, close } = await world.enter(configUrl("staged.txt"), { bypassCSP: true });
  const form = await reviewEdit(page, "staged.txt", "new");
  await method(form, "Staged").check();
  await form.getByRole("list", { name: "Steps" }).getByText("25% of clients").waitFor();
  await field(form, "Strategy").selectOption({ label: "Custom steps" });
  await field(form.getByRole("group", { name: "Step 1" }), "Then pause").check();
  await field(form, "Bake time").first().fill("soon");
  await button(form, "Start rollout").click();
  await form.getByText("A duration such as 5m").waitFor();
  for (const bake of await field(form, "Bake time").all()) await bake.fill("2s");
  await assertAccessible(page);
  await confirm(form, "Start rollout");

  await page.getByText("This step has paused before its bake time.").waitFor(ROLLOUT_TIMEOUT);
  assert.deepEqual(contents(clients), ["new", "old", "old", "old"]);
  await card(page, "Clients by version").getByText("1 25%").waitFor();
  await card(page, "Gates").getByRole("listitem").filter({ hasText: "Delivery" }).getByText("Pass").waitFor();
  await card(page, "Changes").getByText("new", { exact: true }).waitFor();
  await assertAccessible(page);
  await button(page, "Resume").click();
  await state(page, "Completed").waitFor(ROLLOUT_TIMEOUT);
  assert.deepEqual(contents(clients), ["new", "new", "new", "new"]);
  await card(page, "Timeline").getByText("Step 2 started: All clients").waitFor();
  await card(page, "Timeline").getByText("received this content while running: 4; at startup: 0.").waitFor();

  await button(page, "Revert").click();
  await submit(page.getByRole("dialog", { name: /^Revert rollout/ }), "Revert");
  await state(page, "Reverted").waitFor();
  await Promise.all(clients.map((it) => it.has("old")));
  await close();
});

/** Opens the staged publish dialog of a config in a namespace with this policy. */
async function reviewStaged(namespace, policy) {
  await createNamespace(server, namespace);
  await server.publish("probed.txt", "old", { type: "text", namespaceId: namespace });
  if (policy) await server.publish("policy.json", JSON.stringify(policy), { namespaceId: namespace, groupName: "QUORATE" });
  const client = await listen(server, "probed.txt", "127.0.0.1", { namespace });
  const { page, close } = await world.enter(configUrl("probed.txt", `&ns=${namespace}`), { bypassCSP: true });
  const form = await reviewEdit(page, "probed.txt", "new");
  await method(form, "Staged").check();
  return { page, form, path: form.getByLabel("Health path"), close: () => Promise.all([close(), client.stop()]) };
}

/** Starts the rollout, and returns the strategy that the server has stored. */
async function startedStrategy(page, form) {
  const created = page.waitForResponse((it) => it.url().endsWith("/rollouts") && it.status() === 201);
  await confirm(form, "Start rollout");
  const { id, strategy } = await (await created).json();
  await postJson(server, `/quorate/v1/rollouts/${id}/abort`, {});
  return strategy;
}

test("a health path adds a probe gate to the standard steps, and the listeners stay visible", async () => {
  const { page, form, path, close } = await reviewStaged("plain");
  await form.getByText("1 listener will be notified · 127.0.0.1").waitFor();
  for (const invalid of ["health", ":0/health", ":65536/health", "/health?full"]) {
    await path.fill(invalid);
    await form.getByText("Enter /PATH or :PORT/PATH").waitFor();
    assert.ok(await button(form, "Start rollout").isDisabled());
  }
  await path.fill("/actuator/health");
  await form.getByText(/^Gates: .*Instance probe\.\s*$/).waitFor();
  await assertAccessible(page);
  const { steps, gates } = await startedStrategy(page, form);
  assert.deepEqual([steps.length, gates], [3, [{ type: "probe", path: "/actuator/health" }]]);
  await close();
});

test("a health path keeps the policy's own standard, and is rejected for its other strategies", async () => {
  const gate = { type: "clients", maxLossPercent: 5 };
  const own = { steps: SLOW_STEPS, gates: [gate] };
  const { page, form, path, close } = await reviewStaged("named", { strategies: { standard: own, slow: own } });
  await path.fill(":8081/health");
  await field(form, "Strategy").selectOption("slow");
  await form.getByText("The policy determines the gates of slow.").waitFor();
  assert.ok(await button(form, "Start rollout").isDisabled());
  await field(form, "Strategy").selectOption("standard");
  const { steps, gates } = await startedStrategy(page, form);
  assert.deepEqual([steps.length, gates], [2, [gate, { type: "probe", path: "/health", port: 8081 }]]);
  await close();
});

test("a required strategy rejects a health path, and starts without one", async () => {
  const { page, form, path, close } = await reviewStaged("required", { rules: [{ strategy: "standard" }] });
  await path.fill("/health");
  await form.getByText("The policy determines the gates of standard.").waitFor();
  assert.ok(await button(form, "Start rollout").isDisabled());
  await path.fill("");
  assert.deepEqual((await startedStrategy(page, form)).gates, []);
  await close();
});

test("a config in a rollout shows a banner and blocks publishing until one click aborts it", async (t) => {
  const clients = await withClients(t, "aborted.txt", 2);
  await startRollout("aborted.txt", "new", SLOW_STEPS);
  const { page, close } = await world.enter(configUrl("aborted.txt"), { bypassCSP: true });
  await page.getByText("is at step 1 of 2").waitFor(ROLLOUT_TIMEOUT);
  await tab(page, "Clients").click();
  await page.getByRole("row", { name: "New version of a rollout" }).waitFor(ROLLOUT_TIMEOUT);
  await tab(page, "Content").click();
  const form = await reviewEdit(page, "aborted.txt", "other");
  await form.getByText("is in progress and blocks other changes").waitFor();
  assert.ok(await button(form, "Publish").isDisabled());
  await form.getByRole("link", { name: "View rollout" }).click();
  await card(page, "Steps")
    .getByText(/^Baking, .* left$/)
    .waitFor();
  await button(page, "Pause").click();
  await state(page, "Paused").waitFor();

  const clicks = await countClicks(page);
  await button(page, "Abort").click();
  await state(page, "Rolled back").waitFor();
  assert.equal(await clicks(), 1);
  await Promise.all(clients.map((it) => it.has("old")));
  await navigateTo(page, "Rollouts");
  await card(page, "Finished").getByRole("row", { name: "aborted.txt" }).getByText("Rolled back").waitFor();
  await assertAccessible(page);
  await close();
});

test("an automatic rollback names the gate and the lost client, also in Chinese on a phone", async (t) => {
  const clients = await withClients(t, "fatal.txt", 3, { exitsOn: "fatal" });
  const url = await startRollout("fatal.txt", "fatal", SLOW_STEPS);
  const { page, close } = await world.enter(url, { bypassCSP: true });
  const alert = page.getByRole("alert").filter({ hasText: "the gate “Client health” failed" });
  await alert.waitFor(ROLLOUT_TIMEOUT);
  assert.deepEqual(contents(clients), ["fatal", "old", "old", "old"]);
  const lost = `10.3.0.${clients.findIndex((it) => it.content() === "fatal") + 1}`;
  assert.deepEqual(await alert.locator("code").allInnerTexts(), [lost]);
  await assertAccessible(page);

  await button(page, "中文").click();
  await page.setViewportSize(NARROW);
  await page.getByText("门禁“客户端健康”未通过").waitFor();
  await assertAccessible(page);
  await button(page, "作为草稿编辑").click();
  await page.getByRole("textbox", { name: "fatal.txt 的内容" }).getByText("fatal").waitFor();
  assert.equal((await world.live("fatal.txt")).content, "old");
  await close();
});

test("promoting a rollout skips its remaining steps", async (t) => {
  const clients = await withClients(t, "promoted.txt", 4);
  const { page, close } = await world.enter(await startRollout("promoted.txt", "new", SLOW_STEPS));
  await button(page, "Promote").click(ROLLOUT_TIMEOUT);
  await submit(page.getByRole("dialog", { name: /^Promote rollout/ }), "Promote");
  await page.getByText("A user skipped the remaining steps.").waitFor();
  await Promise.all(clients.map((it) => it.has("new")));
  await close();
});

test("a scheduled publish uses the browser's time zone and can be canceled", async () => {
  await server.publish("later.txt", "old", { type: "text" });
  const { page, close } = await world.enter(configUrl("later.txt"), { timezoneId: "Asia/Shanghai" });
  const form = await reviewEdit(page, "later.txt", "new");
  await method(form, "Scheduled").check();
  await field(form, "Publish at").fill("2020-01-01T02:00");
  await form.getByText("Enter a time in the future.").waitFor();
  assert.ok(await button(form, "Schedule").isDisabled());
  const day = new Date(Date.now() + 3 * 86_400_000).toISOString().slice(0, 10);
  await field(form, "Publish at").fill(`${day}T02:00`);
  await confirm(form, "Schedule");
  await state(page, "Scheduled").waitFor();
  const { rollouts } = JSON.parse(await server.request("GET", "/quorate/v1/rollouts", { dataId: "later.txt" }));
  assert.deepEqual(
    rollouts.map((it) => it.notBefore),
    [Date.parse(`${day}T02:00:00+08:00`)],
  );
  await button(page, "Cancel rollout").click();
  await submit(page.getByRole("dialog", { name: /^Cancel rollout/ }), "Cancel rollout");
  await state(page, "Canceled").waitFor();
  assert.equal((await world.live("later.txt")).content, "old");
  await close();
});

test("retrying after a lost response does not create a second rollout", async () => {
  await server.publish("retried.txt", "old", { type: "text" });
  const { page, close } = await world.enter(configUrl("retried.txt"));
  const lose = async (route) => route.fetch().then(() => route.abort());
  await page.route("**/quorate/v1/rollouts", lose, { times: 1 });
  const form = await reviewEdit(page, "retried.txt", "new");
  await method(form, "Scheduled").check();
  await field(form, "Publish at").fill(new Date(Date.now() + 3 * 86_400_000).toISOString().slice(0, 16));
  await button(form, "Schedule").click();
  await form.getByText("The server did not respond").waitFor();
  await confirm(form, "Schedule");
  const { rollouts } = JSON.parse(await server.request("GET", "/quorate/v1/rollouts", { dataId: "retried.txt" }));
  assert.equal(rollouts.length, 1);
  await close();
});

test("a gray release by labels is validated, listed, edited and stopped", async () => {
  await server.publish("labels.txt", "old", { type: "text" });
  const { page, close } = await world.enter(configUrl("labels.txt"));
  await write(page, editor(page, "labels.txt"), "gray");
  await button(page, "Start gray release").click();
  const form = review(page);
  await form.getByRole("radio", { name: "Labels" }).check();
  await field(form, "Label expression").fill("zone=a b");
  await form.getByText("Write conditions as NAME=VALUE").waitFor();
  await field(form, "Label expression").fill(" zone = a, b && canary=yes ");
  await confirm(form, "Start gray release");
  await page.getByRole("note").getByText("zone=a,b&&canary=yes").waitFor();
  await button(page, "Edit").click();
  await write(page, editor(form, "labels.txt").last(), "gray 2");
  await confirm(form, "Update gray release");
  const key = { group: "DEFAULT_GROUP", dataId: "labels.txt" };
  const release = await server.request("GET", "/quorate/v1/gray/release", {
    ...key,
    name: "labels_zone=a,b&&canary=yes",
  });
  assert.equal(JSON.parse(release).content, "gray 2");

  await navigateTo(page, "Gray releases");
  await page.getByRole("row", { name: "labels.txt" }).getByText("zone=a,b&&canary=yes").waitFor();
  await button(page, "Actions for labels.txt").click();
  await button(page, "Stop gray release").click();
  await submit(dialog(page, "Stop gray release of labels.txt in public?"), "Stop gray release");
  await until("the stop", async () => JSON.parse(await server.request("GET", "/quorate/v1/gray", key)).total === 0);
  assert.equal((await world.live("labels.txt")).content, "old");
  await close();
});

test("a page whose script is missing offers to reload", async () => {
  const { page, close } = await world.enter("/console/configs");
  await page.route("**/rollouts.js", (route) => route.fulfill({ status: 404 }), { times: 1 });
  await navigateTo(page, "Rollouts");
  await button(page, "Reload").click();
  await page.getByRole("heading", { name: "Rollouts" }).waitFor();
  await close();
});
