// Policies: approvals, required strategies, freezes and emergency publishes.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { getMcp, releaseMcp } from "../ai_registry.mjs";
import { configUrl, confirm, navigateTo, reviewEdit, tab } from "../config_pages.mjs";
import {
  assertAccessible,
  auditRecords,
  button,
  createNamespace,
  createUser,
  dialog,
  enterAs,
  field,
  postJson,
  selectAction,
  submit,
  waitForVoters,
} from "../management.mjs";
import { until } from "../server.mjs";
import { editor, startFixture, write } from "../user_actions.mjs";

let world;
let server;
before(async () => {
  world = await startFixture(3, ["--rollout-check-interval", "250ms"]);
  server = world.server;
  await waitForVoters(server);
  await createUser(server, "author", { "*:*:config/*": "rw" });
  await createUser(server, "reviewer", { "*:*:config/*": "vm" });
});
after(() => world?.end());

const AXE = { bypassCSP: true };
const state = (page, name) => page.locator(".page-title").getByText(name, { exact: true });
const method = (form, name) => form.getByRole("radio", { name: new RegExp(`^${name}`) });
const content = async (namespaceId, id = "app.yaml") => (await world.live(id, { namespaceId }))?.content;
const appUrl = (namespace) => configUrl("app.yaml", `&ns=${namespace}`);

/** Creates a namespace with the config `app.yaml` and, if rules are given, a policy. */
async function prepare(namespaceId, rules) {
  await createNamespace(server, namespaceId);
  await server.publish("app.yaml", "pool: 1\npassword: first-secret\n", { namespaceId, type: "yaml" });
  if (rules)
    await server.publish("policy.json", JSON.stringify({ rules }), { namespaceId, groupName: "QUORATE", type: "json" });
}

test("a protected change is published after a reviewer with only masked read approves it", async () => {
  await prepare("approved", [{ approvals: 1 }]);
  const author = await enterAs(world, "author", appUrl("approved"), AXE);
  await state(author.page, "Approval required").waitFor();
  await field(author.page, "Description").fill("Order database");
  const form = await reviewEdit(author.page, "app.yaml", "pool: 2\npassword: second-secret\n");
  await form.getByText("The policy requires approval by another user.").waitFor();
  assert.equal(await method(form, "Emergency").count(), 0);
  await field(form, "Note (optional)").fill("larger pool");
  await assertAccessible(author.page);
  await confirm(form, "Request approval");
  await author.page.getByText("You cannot approve your own change.").waitFor();
  assert.equal(await button(author.page, "Approve").count(), 0);
  assert.match(await content("approved"), /pool: 1/);

  const { page, close } = await enterAs(world, "reviewer", "/console/rollouts?ns=approved", AXE);
  const row = page.getByRole("region", { name: "Awaiting review" }).getByRole("row", { name: "larger pool" });
  await row.waitFor();
  await assertAccessible(page);
  await row.getByRole("link", { name: "Review" }).click();
  await page.getByText("pool = 2").waitFor();
  await page.locator("ins").getByText("Order database").waitFor();
  await page.getByText("<quorate:masked> (changed)").waitFor();
  assert.equal(await page.getByText("-secret").count(), 0);
  assert.equal(await button(page, "Reveal").count(), 0);
  await assertAccessible(page);
  await button(page, "Approve").click();
  await submit(page.getByRole("dialog", { name: /^Approve rollout/ }), "Approve");
  await state(author.page, "Completed").waitFor();
  await author.page.getByRole("region", { name: "Approvals" }).getByText("reviewer").waitFor();
  assert.match(await content("approved"), /second-secret/);
  await Promise.all([close(), author.close()]);
});

test("deleting and creating protected configs request approval, and a rejection changes nothing", async () => {
  await prepare("rejected", [{ approvals: 1 }]);
  const { page, close } = await enterAs(world, "author", appUrl("rejected"));
  await button(page, "Delete").click();
  await submit(page.getByRole("dialog"), "Request approval");
  await state(page, "Awaiting review").waitFor();
  const reviewer = await enterAs(world, "reviewer", page.url());
  await button(reviewer.page, "Reject").click();
  await field(reviewer.page, "Comment (optional)").fill("still in use");
  await submit(reviewer.page.getByRole("dialog"), "Reject");
  await page.getByRole("region", { name: "Timeline" }).getByText("still in use").waitFor();
  assert.match(await content("rejected"), /pool: 1/);

  await page.goto("/console/new?ns=rejected&id=new.txt");
  await write(page, page.getByRole("textbox", { name: "Content" }), "text");
  await button(page, "Publish").click();
  await submit(page.getByRole("dialog"), "Request approval");
  await state(page, "Awaiting review").waitFor();
  assert.equal(await content("rejected", "new.txt"), undefined);
  await Promise.all([close(), reviewer.close()]);
});

test("a required strategy leaves only the staged method", async () => {
  await prepare("staged", [{ strategy: "standard" }]);
  const { page, close } = await enterAs(world, "author", appUrl("staged"));
  const form = await reviewEdit(page, "app.yaml", "pool: 2\n");
  await button(form, "Start rollout").waitFor();
  for (const name of ["Now", "Scheduled"]) assert.ok(await method(form, name).isDisabled(), name);
  await form.getByText("No client listens to app.yaml").waitFor();
  await confirm(form, "Start rollout");
  await page.getByText("Strategy: standard").waitFor();
  await close();
});

test("a restore under a required strategy shows the steps", async () => {
  await prepare("restored");
  const target = Math.ceil(Date.now() / 1000) * 1000 + 1000;
  await until("the target time", async () => Date.now() > target + 1000);
  await server.publish("app.yaml", "a: 2", { namespaceId: "restored" });
  const policy = JSON.stringify({ rules: [{ strategy: "standard" }] });
  await server.publish("policy.json", policy, { namespaceId: "restored", groupName: "QUORATE" });
  const { page, close } = await world.enter("/console/restore?ns=restored", { timezoneId: "UTC" });
  await field(page, "Time").fill(new Date(target).toISOString().slice(0, 19).replace(/:00$/, ""));
  await button(page, "Preview").click();
  await button(page, "Restore…").click();
  const form = page.getByRole("dialog");
  await form.getByText("25%").waitFor();
  assert.equal(await form.getByText("All clients at once").count(), 0);
  await submit(form, "Start rollout");
  await page.getByText("Strategy: standard").waitFor();
  await close();
});

test("a policy that appears during the review is explained instead of reported as a conflict", async () => {
  await prepare("late");
  const { page, close } = await enterAs(world, "author", appUrl("late"));
  const form = await reviewEdit(page, "app.yaml", "pool: 2\n");
  await method(form, "Now").waitFor();
  await server.publish("policy.json", '{"rules":[{"approvals":1}]}', { namespaceId: "late", groupName: "QUORATE" });
  await button(form, "Publish").click();
  await form.getByText("The policy requires approval to change app.yaml.").waitFor();
  await confirm(form, "Request approval");
  await close();
});

test("a freeze that starts during the review does not replace the chosen method", async () => {
  await prepare("sudden");
  const { page, close } = await enterAs(world, "author", appUrl("sudden"));
  const form = await reviewEdit(page, "app.yaml", "pool: 2\n");
  await method(form, "Staged").check();
  await method(form, "Now").check();
  await postJson(server, "/quorate/v1/freezes", { namespace: "sudden", durationMs: 3 * 86_400_000 });
  await button(form, "Publish").click();
  await form.getByText("Not during a freeze.").waitFor();
  assert.ok(await button(form, "Publish").isDisabled());
  await method(form, "Scheduled").check();
  assert.ok(await button(form, "Schedule").isEnabled());
  await field(form, "Publish at").fill(new Date(Date.now() + 86_400_000).toISOString().slice(0, 16));
  await form.getByText("Enter a time after the freeze.").waitFor();
  await close();
});

test("several drafts become one request, and undoing a protected change needs approval", async () => {
  await prepare("batch");
  await server.publish("other.yaml", "a: 1\n", { namespaceId: "batch", type: "yaml" });
  await server.publish("other.yaml", "a: 2\n", { namespaceId: "batch", type: "yaml" });
  await server.publish("policy.json", '{"rules":[{"approvals":1}]}', { namespaceId: "batch", groupName: "QUORATE" });
  const { page, close } = await enterAs(world, "author", "/console/changes?ns=batch");
  await button(page.getByRole("row", { name: /other\.yaml.*Updated/ }), "Roll back").click();
  await page.getByRole("dialog").getByText("The policy requires approval by another user.").waitFor();
  assert.ok(await button(page.getByRole("dialog"), "Request approval").isEnabled());
  assert.equal(await button(page.getByRole("dialog"), "Roll back").count(), 0);
  for (const id of ["app.yaml", "other.yaml"]) {
    await page.goto(configUrl(id, "&ns=batch"));
    await write(page, editor(page, id), "edited: true\n");
    await state(page, "Draft").waitFor();
  }
  await navigateTo(page, "Changes");
  await button(page, "Review and publish all 2").click();
  await submit(page.getByRole("dialog"), "Request approval");
  await page.getByRole("region", { name: "Changes" }).getByText("edited: true").nth(1).waitFor();
  await close();
});

test("a freeze shows a banner and blocks publishing, except in an audited emergency", async () => {
  await prepare("frozen");
  const { page, close } = await world.enter("/console/namespaces", AXE);
  await selectAction(page, "frozen", "Freeze…");
  const freeze = dialog(page, "Freeze frozen");
  await field(freeze, "Reason (optional)").fill("holiday sale");
  await assertAccessible(page);
  await submit(freeze, "Freeze");

  await page.goto(appUrl("frozen"));
  await page.getByRole("alert").filter({ hasText: "Frozen until" }).getByText("holiday sale").waitFor();
  const form = await reviewEdit(page, "app.yaml", "pool: 9\n");
  await method(form, "Emergency").check();
  assert.ok(await method(form, "Now").isDisabled());
  assert.ok(await button(form, "Publish as emergency").isDisabled());
  await field(form, "Reason for the emergency").fill("checkout is down");
  await assertAccessible(page);
  await confirm(form, "Publish as emergency");
  assert.equal(await content("frozen"), "pool: 9\n");
  await until("the audit record", async () => (await auditRecords(server, "policy emergency")).length > 0);

  await page.getByRole("link", { name: "View policy" }).click();
  await button(page, "Edit policy").click();
  await button(page.getByRole("region", { name: "Freezes" }), "Delete").click();
  await button(page, "Review and publish").click();
  await page.getByRole("dialog").getByText("This change ends a freeze early.").waitFor();
  await submit(page.getByRole("dialog"), "Publish");
  await page.getByText("No freezes.").waitFor();
  await server.publish("app.yaml", "pool: 10\n", { namespaceId: "frozen" });
  await close();
});

test("unfreezing ends only the current period of a weekly freeze, with the policy's approvals", async () => {
  const day = (offset) => new Date(Date.now() + offset * 86_400_000).toUTCString().slice(0, 3);
  const freeze = { weekly: `${day(-1)} 00:00-${day(2)} 00:00`, utcOffset: "+00:00" };
  await prepare("weekly");
  await prepare("reviewed-weekly", [{ approvals: 1, freeze: true }]);
  for (const namespace of ["weekly", "reviewed-weekly"])
    await postJson(server, "/quorate/v1/freezes", { namespace, ...freeze });
  const { page, close } = await world.enter(appUrl("weekly"), AXE);
  await page.getByRole("link", { name: "View policy" }).click();
  await button(page, "Unfreeze").click();
  await assertAccessible(page);
  await submit(dialog(page, "Unfreeze"), "Unfreeze");
  await page.getByText("was ended early. Later weeks stay frozen.").waitFor();
  await page.getByRole("region", { name: "Freezes" }).getByText("Every week").waitFor();
  assert.equal(await button(page, "Unfreeze").count(), 0);
  await server.publish("app.yaml", "pool: 2\n", { namespaceId: "weekly" });

  await page.goto(appUrl("reviewed-weekly"));
  await page.getByRole("link", { name: "View policy" }).click();
  await button(page, "Unfreeze").click();
  await submit(dialog(page, "Unfreeze"), "Request approval");
  await page.getByText("This rollout ends the current period of a weekly freeze.").waitFor();
  await close();
});

test("the policy editor names an invalid field, and weakening the policy needs approval", async () => {
  await prepare("edited");
  const { page, close } = await world.enter("/console/namespaces", AXE);
  await page.getByRole("row", { name: "edited" }).getByRole("link", { name: "Policy" }).click();
  await button(page, "Create policy").click();
  await write(page, editor(page, "policy.json"), '{"rules": [{"group": "*", "aprovals": 1}]}');
  await page.getByRole("alert").getByText("rules[0].aprovals").waitFor();
  assert.ok(await button(page, "Review and publish").isDisabled());
  await write(page, editor(page, "policy.json"), '{"rules": [{"group": "*"}]}');
  const approvals = field(page.getByRole("row", { name: "Rule 1" }), "Approvals");
  await approvals.fill("2");
  await editor(page, "policy.json").getByText('"approvals": 2').waitFor();
  await assertAccessible(page);
  await button(page, "Review and publish").click();
  await submit(page.getByRole("dialog"), "Publish");
  await page.getByRole("cell", { name: "2", exact: true }).waitFor();
  await assertAccessible(page);

  await button(page, "Edit policy").click();
  await approvals.fill("0");
  await button(page, "Review and publish").click();
  await submit(page.getByRole("dialog"), "Request approval");
  await page.getByRole("region", { name: "Approvals" }).getByText("0 of 2").waitFor();
  await navigateTo(page, "Overview");
  await page.getByRole("region", { name: "Open rollouts" }).locator('a[href*="ns=edited"]').getByText("policy.json").waitFor();
  await close();
});

test("the permission builder grants review, masked read and the integrations area", async () => {
  const { page, close } = await world.enter("/console/access?tab=roles");
  const create = async (role, fill) => {
    await button(page, "Create role").click();
    const form = dialog(page, "Create role");
    await field(form, "Role").fill(role);
    await fill(form);
    await submit(form, "Create");
    const { roles } = JSON.parse(await server.request("GET", "/quorate/v1/access"));
    return roles.find((it) => it.name === role).permissions.map((it) => `${it.resource} ${it.action}`);
  };
  const auditors = await create("auditors", async (form) => {
    await field(form, "Namespace").selectOption("*");
    await field(form, "Read").uncheck();
    for (const action of ["Review", "Masked read"]) await field(form, action).check();
  });
  assert.deepEqual(auditors, ["*:*:* vm"]);
  const integrators = await create("integrators", async (form) => {
    await field(form, "Resource type").selectOption("cluster");
    await field(form, "Area").selectOption("integrations");
  });
  assert.deepEqual(integrators, ["cluster/integrations r"]);
  await close();
});

/** Starts a beta release of `app.yaml`, protects the namespace, and opens the config as the administrator. */
async function enterProtectedGrayRelease(namespaceId) {
  await prepare(namespaceId);
  const gray = { namespaceId, groupName: "DEFAULT_GROUP", dataId: "app.yaml", type: "yaml", content: "pool: 2\n" };
  await server.request("POST", "/v3/console/cs/config", gray, { betaIps: "10.2.0.1" });
  const policy = JSON.stringify({ rules: [{ approvals: 1 }] });
  await server.publish("policy.json", policy, { namespaceId, groupName: "QUORATE", type: "json" });
  return world.enter(appUrl(namespaceId));
}

/** Confirms a dialog as an emergency, and checks that the gray release has ended with the note and the reason. */
async function endGrayReleaseInEmergency(page, namespace, title, action) {
  const form = dialog(page, title);
  await method(form, "Emergency").check();
  await field(form, "Reason for the emergency").fill(`${namespace} is down`);
  await field(form, "Note (optional)").fill("error rate rose");
  await confirm(form, action);
  const { releases } = JSON.parse(await server.request("GET", "/quorate/v1/gray", { namespace }));
  assert.deepEqual(releases, []);
  await tab(page, "History").click();
  await page.getByRole("button", { name: /Gray release ended.*error rate rose/ }).waitFor();
  await until("the audit record", async () =>
    JSON.stringify(await auditRecords(server, "policy emergency")).includes(`${namespace} is down`),
  );
}

test("an emergency stops a gray release that the policy protects", async () => {
  const { page, close } = await enterProtectedGrayRelease("halted");
  await button(page, "Stop gray release").click();
  await endGrayReleaseInEmergency(page, "halted", "Stop gray release of app.yaml in halted?", "Stop gray release");
  assert.match(await content("halted"), /pool: 1/);
  await close();
});

test("an emergency promotion publishes a protected gray release and stops it", async () => {
  const { page, close } = await enterProtectedGrayRelease("hurried");
  await button(page, "Promote").click();
  const title = "Promote gray release of app.yaml in hurried";
  await endGrayReleaseInEmergency(page, "hurried", title, "Publish as emergency");
  assert.equal(await content("hurried"), "pool: 2\n");
  await close();
});

test("a blocked registry change is requested for approval or published as an emergency", async () => {
  const namespaceId = "registry";
  await createNamespace(server, namespaceId);
  await releaseMcp(server, "notes", "1", { namespaceId });
  const policy = JSON.stringify({ rules: [{ approvals: 1 }] });
  await server.publish("policy.json", policy, { namespaceId, groupName: "QUORATE", type: "json" });
  await createUser(server, "publisher", { "registry:*:ai/*": "rw" });
  const url = "/console/mcp-server?ns=registry&name=notes";
  const latest = async () => (await getMcp(server, "notes", { namespaceId, consistency: "linearizable" })).version;
  const release = async (page, version) => {
    await button(page, "New version").click();
    const form = page.getByRole("dialog");
    await field(form, "Version").fill(version);
    await button(form, "Release").click();
    await form.getByText("The policy protects notes.").waitFor();
    return form;
  };

  const author = await enterAs(world, "publisher", url, AXE);
  const request = await release(author.page, "2");
  assert.equal(await request.getByLabel("Emergency: bypass the policy").count(), 0);
  await assertAccessible(author.page);
  await submit(request, "Request approval");
  await author.page.getByText("You cannot approve your own change.").waitFor();
  assert.equal(await latest(), "1");
  await postJson(server, `/quorate/v1/rollouts/${new URL(author.page.url()).searchParams.get("rollout")}/approve`, {});
  await state(author.page, "Completed").waitFor();
  assert.equal(await latest(), "2");
  await author.close();

  const { page, close } = await world.enter(url);
  const emergency = await release(page, "3");
  await emergency.getByLabel("Emergency: bypass the policy").check();
  await field(emergency, "Reason for the emergency").fill("harmful tool");
  await submit(emergency, "Publish as emergency");
  assert.equal(await latest(), "3");
  await close();
});

test("a reviewer of one group sees its rules, its pending reviews and all server addresses", async () => {
  await prepare("team", [{ group: "payments" }, { group: "DEFAULT_*", approvals: 1, strategy: "standard" }]);
  await createUser(server, "lead", { "team:DEFAULT_GROUP:config/*": "rv" });
  const publish = { namespace: "team", group: "DEFAULT_GROUP", dataId: "app.yaml", content: "pool: 2" };
  await postJson(server, "/quorate/v1/rollouts", { changes: [{ publish }] });
  const { page, close } = await enterAs(world, "lead", "/console/policy?ns=team", AXE);
  await page.getByRole("cell", { name: "DEFAULT_*" }).waitFor();
  assert.doesNotMatch(await page.getByRole("main").innerText(), /payments|denied/);
  await assertAccessible(page);

  await navigateTo(page, /^Rollouts\s*1$/);
  await page.getByRole("link", { name: "Review" }).click();
  await button(page, "Approve").click();
  await field(page, "Publish without steps if no client is listening").check();
  await submit(page.getByRole("dialog"), "Approve");
  await page.locator(".sidebar .count").waitFor({ state: "detached" });
  await state(page, "Completed").waitFor();

  await page.getByRole("link", { name: "Help" }).click();
  for (const address of server.addresses) await page.locator("pre").getByText(new URL(address).host).waitFor();
  await navigateTo(page, "Namespaces");
  await page.getByRole("row", { name: "team" }).locator('[data-label="Secret masking"]').getByText("–").waitFor();
  const denials = await server.request("GET", "/quorate/v1/audit", { user: "lead", outcome: "refused" });
  assert.deepEqual(JSON.parse(denials).records, []);
  await close();
});
