// The notes on the applications that a change does not reach, and the keys of an application.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { NARROW } from "../browser.mjs";
import { configUrl, navigateTo, reviewEdit, tab } from "../config_pages.mjs";
import { startProcess } from "../grpc_client.mjs";
import {
  assertAccessible,
  auditRecords,
  button,
  createNamespace,
  createUser,
  enterAs,
  postJson,
  submit,
} from "../management.mjs";
import { PASSWORD, until } from "../server.mjs";
import { editor, startFixture, write } from "../user_actions.mjs";

const REACH = "**/quorate/v1/changes/reach";
const KEYS = "**/quorate/v1/clients/keys?*";
const MARKUP = "<img/src=x>";
const SECRET = "Bank9secret";
const ALSO_GETS = "orders also gets db.max-size from orders.yaml as db.maxSize (profile sale)";
const AXE = { bypassCSP: true };

const pool = (size) => `db.max-size: ${size}`;
const keysUrl = (name) => `/console/client?name=${name}&tab=keys`;
const UNHEARD = "Applications that do not listen";
const DEFINED = "Other definitions of the changed keys";
const PARTIAL = "a configuration that you may not read can also define these keys";
const expand = (scope, title) => scope.locator("summary", { hasText: title }).click();
const unheard = (scope) => scope.getByRole("list", { name: UNHEARD }).getByRole("listitem");
const rows = (page, name) => page.getByRole("table", { name, exact: true }).locator("tbody tr");
const row = (page, table, hasText) => rows(page, table).filter({ hasText });
const settledNotes = (page) => page.locator(".reach-notes[aria-busy=false]").textContent();

function recordRequests(page, part) {
  const requests = [];
  page.on("request", (it) => it.url().includes(part) && requests.push(it));
  return requests;
}

let world;
const processes = [];
const run = async (...args) => processes.push(await startProcess(world.server, ...args));
const publish = (id, content, more) => world.server.publish(id, content, { type: "yaml", ...more });

before(async () => {
  world = await startFixture();
  const { server } = world;
  await createNamespace(server, "bank");
  await createUser(server, "orders", { "public:*:*": "rw" });
  await createUser(server, "banker", { "bank:*:*": "rw" });
  await publish("shared.yaml", pool(10));
  await publish("orders.yaml", `"${MARKUP}": "${MARKUP}"\n---\nspring.profiles: sale\ndb.maxSize: 30`);
  for (const id of ["wide.yaml", "quiet.yaml"]) await publish(id, "a: 1");
  const uses = { listens: ["orders.yaml"], reads: ["shared.yaml"] };
  await run("orders", "10.8.0.1", uses);
  await publish("shared.yaml", pool(11));
  await run("orders", "10.8.0.2", uses);
  const login = await server.request("POST", "/v3/auth/user/login", { username: "orders", password: PASSWORD });
  const token = JSON.parse(login).accessToken;
  for (const [at, name] of [MARKUP, ..."abcdef"].entries())
    await run(name, `10.8.1.${at + 1}`, { reads: ["wide.yaml"], listens: ["quiet.yaml"], token });

  const bank = { namespaceId: "bank" };
  await publish("secrets.json", '{"keys": ["*password*"]}', { ...bank, groupName: "QUORATE", type: "json" });
  await publish("shared.yaml", `${pool(70)}\ndb.password: ${SECRET}`, bank);
  await publish("cipher-pin.yaml", "pin: 1", bank);
  await run("ledger", "10.8.2.1", { namespace: "bank", reads: ["shared.yaml", "cipher-pin.yaml"] });
});
after(() => {
  for (const it of processes) it.kill();
  return world?.end();
});

test("the review shows both kinds of notes, and updates them after the user stops typing", async () => {
  const { page, close } = await enterAs(world, "orders", configUrl("shared.yaml"), AXE);
  const requests = recordRequests(page, "/changes/reach");
  const form = await reviewEdit(page, "shared.yaml", pool(12));
  for (const title of [UNHEARD, DEFINED]) await expand(form, title);
  await form.getByText(ALSO_GETS).waitFor();
  assert.match(await unheard(form).innerText(), /^orders does not listen to shared.yaml \(1 client: holds revision \d+/);
  await assertAccessible(page);
  await write(page, editor(form, "shared.yaml").last(), pool(11));
  await page.keyboard.type(" # only a comment");
  await form.getByText(ALSO_GETS).waitFor({ state: "detached" });
  assert.ok(requests.length < 5, `${requests.length} requests`);
  await close();
});

test("the review is silent without notes or on 403 and 404, reports gaps, and never waits", async () => {
  const { page, close } = await world.enter(configUrl("quiet.yaml"));
  const form = await reviewEdit(page, "quiet.yaml", "a: 1\nb: 2");
  assert.equal(await settledNotes(page), "");
  const reopen = async (handler) => {
    await submit(form, "Cancel");
    await page.route(REACH, handler);
    await button(page, "Review and publish").click();
  };
  for (const [response, expected] of [
    [{ status: 403 }, /^$/],
    [{ status: 404 }, /incomplete: HTTP 404$/],
    [{ status: 502 }, /incomplete: a node did not respond$/],
    [{ json: { applications: [], incomplete: ["olderNode", "newReason"] } }, /older release; newReason$/],
  ]) {
    await reopen((route) => route.fulfill(response));
    assert.match(await settledNotes(page), expected);
  }
  await reopen(() => undefined);
  await submit(form, "Publish");
  await close();
});

test("a deletion, an undo and a batch show the notes", async () => {
  const { page, close } = await world.enter(configUrl("shared.yaml"));
  const form = page.getByRole("dialog");
  await button(page, "Delete").click();
  await expand(form, DEFINED);
  await form.getByText(ALSO_GETS).waitFor();

  await page.goto("/console/changes");
  await page.getByRole("row", { name: /shared\.yaml/ }).getByRole("button", { name: /Roll back|Undo/ }).first().click();
  for (const title of [UNHEARD, DEFINED]) await expand(form, title);
  await form.getByText(ALSO_GETS).waitFor();
  // The other process still holds the content that the undo restores.
  assert.equal((await unheard(form).innerText()).match(/holds revision/g).length, 1);

  await page.goto(configUrl("shared.yaml"));
  await write(page, editor(page, "shared.yaml"), pool(13));
  await navigateTo(page, "Changes");
  await page.getByRole("region").getByRole("button", { name: /Review/ }).click();
  await expand(form, DEFINED);
  await form.getByText(ALSO_GETS).waitFor();
  await close();
});

test("a promotion shows the notes of the target namespace", async () => {
  const { page, close } = await world.enter("/console/compare?ns=bank&with=public");
  await button(page.getByRole("row", { name: "shared.yaml" }), "Promote keys…").click();
  const form = page.getByRole("dialog");
  await form.getByRole("checkbox", { name: "db.max-size" }).check();
  await expand(form, DEFINED);
  await form.getByText("orders also gets db.max-size from public/DEFAULT_GROUP/orders.yaml").waitFor();
  assert.doesNotMatch(await form.innerText(), new RegExp(`ledger|${SECRET}`));
  await close();
});

test("a rollout's page shows the notes until the rollout is aborted", async () => {
  const changes = [{ publish: { group: "DEFAULT_GROUP", dataId: "shared.yaml", content: pool(14) } }];
  const { id } = await postJson(world.server, "/quorate/v1/rollouts", { changes, notBefore: Date.now() + 3_600_000 });
  const { page, close } = await enterAs(world, "orders", `/console/rollout?rollout=${id}`);
  await expand(page, DEFINED);
  await page.getByText(ALSO_GETS).waitFor();
  await postJson(world.server, `/quorate/v1/rollouts/${id}/abort`, {});
  await page.getByText(ALSO_GETS).waitFor({ state: "detached" });
  await close();
});

test("a note takes one line until it is expanded, and shows names as text", async () => {
  const { page, close } = await world.enter(configUrl("wide.yaml"), { ...AXE, viewport: NARROW });
  const form = await reviewEdit(page, "wide.yaml", "a: 2");
  const summary = form.locator("summary", { hasText: `${UNHEARD} (7): ${MARKUP}` });
  assert.ok((await summary.boundingBox()).height < 40);
  assert.equal(await unheard(form).count(), 0);
  await summary.press("Enter");
  await unheard(form).nth(6).waitFor();
  await assertAccessible(page);
  assert.equal(await form.locator("img").count(), 0);
  await page.goto(await unheard(form).getByRole("link", { name: MARKUP }).getAttribute("href"));
  await row(page, "Keys", "wide.yaml").waitFor();
  assert.equal(await page.locator(".page img").count(), 0);
  await close();
});

/** Returns a file of 40 keys, two of which have this value. */
const twoEdits = (value) => Array.from({ length: 40 }, (_, at) => `k${at}: ${at % 20 === 9 ? value : at}`).join("\n");

/** Asserts that neither the viewport nor a scrolling ancestor clips a changed line, however the notes are shown. */
async function assertEditsInView(form) {
  const edits = form.locator(".cm-merge-b .cm-changedLine");
  const isInView = (line) =>
    new Promise((resolve) => new IntersectionObserver(([it]) => resolve(it.intersectionRatio > 0.99)).observe(line));
  const inView = async () => Promise.all((await edits.all()).map((it) => it.evaluate(isInView)));
  await form.getByText(`${DEFINED} (8)`).waitFor();
  await edits.nth(1).waitFor();
  assert.deepEqual(await inView(), [true, true]);
  await form.locator(".reach-notes details").evaluateAll((all) => all.forEach((it) => (it.open = true)));
  assert.deepEqual(await inView(), [true, true]);
}

test("both edits of a diff stay in view beside many notes on a laptop", async () => {
  const { server } = world;
  for (const namespaceId of ["draft", "crowd"]) await createNamespace(server, namespaceId);
  await publish("common.yaml", twoEdits("promoted"), { namespaceId: "draft" });
  const crowd = { namespaceId: "crowd" };
  await publish("own.yaml", "k9: 1\nk29: 1", crowd);
  for (const value of ["first", "second"]) await publish("common.yaml", twoEdits(value), crowd);
  for (let at = 1; at <= 8; at++)
    await run(`crowd-${at}`, `10.8.4.${at}`, { namespace: "crowd", reads: ["common.yaml"], listens: ["own.yaml"] });
  // The policy adds a notice and four methods to the dialogs.
  const policy = JSON.stringify({ rules: [{ approvals: 1 }] });
  await publish("policy.json", policy, { ...crowd, groupName: "QUORATE", type: "json" });
  const viewport = { width: 1280, height: 720 };
  const { page, close } = await world.enter("/console/compare?ns=draft&with=crowd", { viewport });
  const form = page.getByRole("dialog");
  await button(page.getByRole("row", { name: "common.yaml" }), "Promote keys…").click();
  for (const name of ["k9", "k29"]) await form.getByRole("checkbox", { name, exact: true }).check();
  await assertEditsInView(form);

  await page.goto("/console/changes?ns=crowd");
  await page.getByRole("row", { name: /common\.yaml/ }).getByRole("button", { name: "Roll back" }).first().click();
  await assertEditsInView(form);

  await page.goto(configUrl("common.yaml", "&ns=crowd"));
  await reviewEdit(page, "common.yaml", twoEdits("third"));
  await assertEditsInView(form);
  await submit(form, "Cancel");

  await navigateTo(page, "Changes");
  await page.getByRole("region").getByRole("button", { name: /Review/ }).click();
  await assertEditsInView(form);
  await close();
});

test("the Keys tab lists the held values by group, and filters in any spelling", async () => {
  const { page, close } = await enterAs(world, "orders", "/console/client?name=orders", AXE);
  await tab(page, "Keys").click();
  await row(page, "Held configurations", /shared\.yaml\d+Outdated · Does not listen/).waitFor();
  await row(page, "Held configurations", /orders\.yaml\d+Current · Listens/).waitFor();
  await page.getByText(PARTIAL).waitFor();
  const groups = page.getByLabel("Groups of clients");
  // The applications that log in as the user "orders" are left out.
  const options = await groups.locator("option").allTextContents();
  assert.deepEqual(options.map((it) => it.endsWith("Outdated")), [true, false]);
  assert.match(await rows(page, "Keys").first().innerText(), /maxSize\s+Several definitions\s+orders.yaml\s+sale\s+30/);
  await row(page, "Keys", MARKUP).waitFor();
  assert.equal(await page.locator(".page img").count(), 0);
  assert.equal(await button(page, "Reveal").count(), 0);
  const url = page.url();
  await page.getByLabel("Filter by key").fill("DB_MAX_SIZE");
  await page.getByText("Showing 2 of 2").waitFor();
  await row(page, "Keys", /shared\.yaml10$/).waitFor();
  await groups.selectOption({ index: 1 });
  await row(page, "Keys", /shared\.yaml11$/).waitFor();
  await assertAccessible(page);
  await button(page, "中文").click();
  await page.setViewportSize(NARROW);
  await row(page, "配置项", "多个定义").first().waitFor();
  await assertAccessible(page);
  assert.equal(page.url(), url);
  await rows(page, "配置项").getByRole("link", { name: "orders.yaml" }).click();
  await page.getByRole("heading", { name: "orders.yaml" }).waitFor();
  await close();
});

test("a team reveals its keys with one audited request per click, and sees no keys of another team", async () => {
  const { page, close } = await enterAs(world, "banker", `${keysUrl("ledger")}&ns=bank`);
  await page.clock.install();
  await row(page, "Held configurations", /cipher-pin.*not listed.*always hidden/).waitFor();
  await page.reload();
  const reveals = recordRequests(page, "reveal=true");
  await row(page, "Keys", "db.password").waitFor();
  assert.ok(!(await page.content()).includes(SECRET));
  for (const action of ["Mask", "Refresh"]) {
    await button(page, "Reveal").click();
    await page.getByText(SECRET).waitFor();
    await page.clock.fastForward(120_000);
    await button(page, action).click();
    await page.getByText(SECRET).waitFor({ state: "detached" });
  }
  assert.equal(reveals.length, 2);
  const records = async () => JSON.stringify(await auditRecords(world.server, "config reveal"));
  await until("the audit record", async () => (await records()).includes("banker"));
  await page.goto(`${keysUrl("orders")}&ns=bank`);
  await page.getByText("No running client holds a configuration that you may read.").waitFor();
  await page.getByText(PARTIAL).waitFor();
  await close();
});

test("the Keys tab pages a long list, and names gray releases and unknown versions", async () => {
  await publish("long.yaml", "a: 1");
  const content = Array.from({ length: 3000 }, (_, at) => `key-${at}: ${"v".repeat(80)}`).join("\n");
  const gray = { dataId: "long.yaml", groupName: "DEFAULT_GROUP", type: "yaml", content };
  await world.server.request("POST", "/v3/console/cs/config", gray, { betaIps: "10.8.3.1" });
  await run("long", "10.8.3.1", { listens: ["long.yaml"] });
  const { page, close } = await world.enter(keysUrl("long"), { ...AXE, viewport: NARROW });
  await row(page, "Held configurations", "Gray release beta").waitFor();
  assert.equal(await page.getByText(PARTIAL).count(), 0);
  await button(page, "Show more").click();
  await page.getByText("Showing 400 of 3,000").waitFor();
  await page.getByLabel("Filter by key").fill("key999");
  await page.getByText("Showing 1 of 1").waitFor();
  await assertAccessible(page);

  const json = JSON.parse(await world.server.request("GET", "/quorate/v1/clients/keys", { client: "long" }));
  json.incomplete = ["noResponse"];
  json.groups[0].keys = [];
  Object.assign(json.groups[0].configs[0], { revision: null, content: "unknown", isListening: false, lastReadMs: 1 });
  await page.route(KEYS, (route) => route.fulfill({ json }));
  await button(page, "Refresh").click();
  await row(page, "Held configurations", /Unknown.*may still hold it.*keys are unknown/).waitFor();
  await page.getByText("may be incomplete: a node did not respond").waitFor();
  await close();
});
