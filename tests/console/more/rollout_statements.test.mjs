// The pages of rollouts and freezes state what the server will do.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { listen } from "../client.mjs";
import { configUrl } from "../config_pages.mjs";
import {
  assertAccessible,
  button,
  changeAccess,
  createNamespace,
  createUser,
  enterAs,
  postAs,
  postJson,
  submit,
} from "../management.mjs";
import { startFixture } from "../user_actions.mjs";

let world;
let server;
before(async () => {
  world = await startFixture(1, ["--rollout-check-interval", "250ms"]);
  server = world.server;
  await createUser(server, "author", { "*:*:config/*": "rw" });
  await createUser(server, "reviewer", { "*:*:config/*": "rv" });
});
after(() => world?.end());

const HOUR_MS = 3_600_000;
const STARTED = { timeout: 45_000 };
const ONE_APPROVAL = { rules: [{ approvals: 1, freeze: true }] };
const PUBLISHES = "the change is published to all clients";
const state = (page, name) => page.locator(".page-title").getByText(name, { exact: true });
const card = (page, name) => page.getByRole("region", { name, exact: true });
const rolloutUrl = ({ namespace, id }) => `/console/rollout?ns=${namespace}&rollout=${id}`;
const approve = ({ id }) => postJson(server, `/quorate/v1/rollouts/${id}/approve`, {});
const freeze = (namespace) => postJson(server, "/quorate/v1/freezes", { namespace, durationMs: 24 * HOUR_MS });

/** Creates a namespace with the config `app.txt` and, if one is given, a policy. */
async function prepare(namespaceId, policy) {
  await createNamespace(server, namespaceId);
  await server.publish("app.txt", "old", { namespaceId, type: "text" });
  if (policy) await server.publish("policy.json", JSON.stringify(policy), { namespaceId, groupName: "QUORATE" });
}

function request(namespace, content, { by = "author", group = "DEFAULT_GROUP", dataId = "app.txt", ...more } = {}) {
  const changes = [{ publish: { namespace, group, dataId, content } }];
  return postAs(server, by, "/quorate/v1/rollouts", { changes, ...more });
}

async function openApproval(rollout) {
  const opened = await enterAs(world, "reviewer", rolloutUrl(rollout));
  await button(opened.page, "Approve").click();
  return { ...opened, form: opened.page.getByRole("dialog") };
}

test("a manual step says that it pauses before it bakes, and an abort is named once", async (t) => {
  await prepare("manual");
  const clients = await Promise.all(
    [1, 2].map((host) => listen(server, "app.txt", `10.1.0.${host}`, { namespace: "manual" })),
  );
  t.after(() => Promise.all(clients.map((it) => it.stop())));
  const steps = [
    { count: 1, bake: "1h", manual: true },
    { percent: 100, bake: "2h" },
  ];
  const { page, close } = await world.enter(rolloutUrl(await request("manual", "new", { strategy: { steps } })));
  await state(page, "Paused").waitFor(STARTED);
  const [first, last] = await card(page, "Steps").getByRole("listitem").all();
  assert.match(await first.innerText(), /Pause, then bake 1h/);
  assert.doesNotMatch(await last.innerText(), /pause/i);
  assert.match(await page.getByRole("alert").innerText(), /before its bake time.*without asking again/);
  await button(page, "Resume").click();
  await first.getByText(/^Baking, /).waitFor(STARTED);

  await button(page, "Abort").click();
  await page.getByText("Clients that may need a restart:").waitFor();
  assert.equal((await page.getByRole("main").innerText()).match(/Aborted by/g).length, 1);
  await close();
});

test("a request whose config has changed says why it cannot start, and no longer awaits review", async () => {
  await prepare("outdated", ONE_APPROVAL);
  const first = await request("outdated", "first");
  const second = await request("outdated", "second");
  const { page, form, close } = await openApproval(second);
  await form.getByText(PUBLISHES).waitFor();
  await card(page, "Changes").getByText("Current version").waitFor();
  await approve(first);
  await state(page, "Cannot start").waitFor();
  await form.getByText("no longer allows this action").waitFor();
  assert.ok(await button(form, "Approve").isDisabled());
  await button(form, "Cancel").click();

  await page.getByRole("alert").getByText("A configuration changed after the rollout was created.").waitFor();
  await card(page, "Changes").getByText("Version at submission").waitFor();
  assert.doesNotMatch(await page.getByRole("main").innerText(), /Current version|Waiting for (approval|a reviewer)/);
  assert.ok(await button(page, "Reject").isEnabled());
  await page.goto("/console/rollouts?ns=outdated");
  await card(page, "Cannot start").getByText(`#${second.id}`).waitFor();
  assert.equal(await card(page, "Awaiting review").count(), 0);
  await page.goto(configUrl("app.txt", "&ns=outdated"));
  await page.getByText("by author cannot start.").waitFor();
  await close();
});

test("a request cannot be approved while its author lacks access, and can be once it is restored", async () => {
  await prepare("orphaned", ONE_APPROVAL);
  await createUser(server, "leaver", { "orphaned:*:config/*": "rw" });
  const rollout = await request("orphaned", "new", { by: "leaver" });
  const { page, close } = await enterAs(world, "reviewer", rolloutUrl(rollout), { bypassCSP: true });
  await changeAccess(server, { unbind: { role: "leaver", name: "leaver" } });
  await page.getByText("The author no longer has permission to make this change.").waitFor();
  assert.equal(await button(page, "Approve").count(), 0);
  await changeAccess(server, { bind: { role: "leaver", name: "leaver" } });
  await button(page, "Approve").waitFor();
  await server.run("user", "remove", "leaver");
  await page.getByText("The author's account was removed.").waitFor();
  assert.equal(await button(page, "Approve").count(), 0);
  await assertAccessible(page);
  await close();
});

test("an approval promises a publish only if no freeze holds the rollout", async () => {
  await prepare("held", { rules: [{ dataId: "free.txt", approvals: 1 }, ...ONE_APPROVAL.rules] });
  const held = await request("held", "new");
  const scheduled = await request("held", "new", { dataId: "later.txt", notBefore: Date.now() + HOUR_MS });
  const free = await request("held", "new", { dataId: "free.txt" });
  await freeze("held");
  for (const rollout of [held, scheduled]) {
    const { page, form, close } = await openApproval(rollout);
    assert.match(await form.innerText(), /does not start the rollout yet.*freeze to end\. Frozen until .*expires/);
    await submit(form, "Approve");
    await page.getByRole("note").getByText("Waiting for a freeze to end.").waitFor();
    await close();
  }
  const { page, form, close } = await openApproval(free);
  await form.getByText(PUBLISHES).waitFor();
  await submit(form, "Approve");
  await state(page, "Completed").waitFor();
  await close();
});

test("a reviewer who cannot decide a proposal alone is not promised a publish", async () => {
  await prepare("proposed", ONE_APPROVAL);
  const proposal = await request("proposed", '{"keys": ["token"]}', { group: "QUORATE", dataId: "secrets.json" });
  const { page, form, close } = await openApproval(proposal);
  await form.getByText("The rollout needs further approvals after yours.").waitFor();
  await submit(form, "Approve");
  await card(page, "Approvals").getByText("1 of 2").waitFor();
  await close();
});

test("the banner of a freeze names exactly the frozen configs", async () => {
  const rules = [{ group: "flags" }, { group: "pay", freeze: true }, { dataId: "*.json", freeze: true }];
  await prepare("partly", { rules });
  const { page, close } = await world.enter("/console/policy?ns=partly", { bypassCSP: true });
  const banner = page.getByRole("alert").filter({ hasText: /frozen until/i });
  const scope = "The freeze applies to: Group pay; Data ID *.json, except Group flags.";
  await button(page, "Freeze…").click();
  await page.getByRole("dialog").getByText(scope).waitFor();
  await submit(page.getByRole("dialog"), "Freeze");
  await banner.getByText("Partly frozen until").waitFor();
  await banner.getByText(scope, { exact: true }).waitFor();
  await assertAccessible(page);
  await server.publish("open.json", "{}", { namespaceId: "partly", groupName: "flags" });
  await assert.rejects(server.publish("frozen.json", "{}", { namespaceId: "partly" }), /frozen/);

  await prepare("wholly");
  await freeze("wholly");
  await page.goto("/console/policy?ns=wholly");
  await banner.getByText(/^Frozen until/).waitFor();
  await banner.getByText("applies to: all configurations. Dubbo can still publish").waitFor();
  await close();
});

test("a freeze without a start is described by its end", async () => {
  await prepare("endless");
  await freeze("endless");
  const { page, close } = await world.enter("/console/policy?ns=endless");
  assert.match(await card(page, "Freezes").getByRole("listitem").innerText(), /^Until \w+ \d/);
  await close();
});
