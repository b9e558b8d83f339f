// The running clients of a config, and the pages of an application that must agree with that list.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { NARROW } from "../browser.mjs";
import { configUrl, reviewEdit, tab } from "../config_pages.mjs";
import { startProcess } from "../grpc_client.mjs";
import { assertAccessible, button, createUser, enterAs, sendJson } from "../management.mjs";
import { searchBox, startFixture } from "../user_actions.mjs";

const POLLED = { timeout: 45_000 };
const CLIENTS_TAB = configUrl("common.yaml", "&tab=clients");
const LIST = "**/quorate/v1/configs/clients?*";

const rows = (page, name) => page.getByRole("table", { name, exact: true }).locator("tbody tr");
const row = (page, table, hasText) => rows(page, table).filter({ hasText });
const tone = async (scope) => (await scope.locator(".dot").getAttribute("class")).replace("dot ", "");

/** Changes the responses of a route. */
const rewrite = (page, url, change) =>
  page.route(url, async (route) => route.fulfill({ json: change(await (await route.fetch()).json()) }));

let world;
const processes = new Map();
const run = async (name, ip, uses) => processes.set(name, await startProcess(world.server, name, ip, uses));
const publish = (id, content) => world.server.publish(id, content, { type: "yaml" });

before(async () => {
  world = await startFixture();
  const { server } = world;
  await createUser(server, "developer", { "public:*:*": "r" });
  for (const id of ["common.yaml", "own.yaml"]) await publish(id, "a: 1");
  await run("payments", "10.5.0.1", { reads: ["common.yaml"], listens: ["own.yaml"] });
  await run("stuck", "10.5.0.2", { listens: ["common.yaml"] });
  await run("job", "10.5.0.3", { reads: ["common.yaml"] });
  processes.get("job").kill();
  await publish("common.yaml", "a: 2");
  const gray = { dataId: "common.yaml", groupName: "DEFAULT_GROUP", type: "yaml", content: "a: 3" };
  await server.request("POST", "/v3/console/cs/config", gray, { betaIps: "10.5.0.4" });
  await run("canary", "10.5.0.4", { listens: ["common.yaml"] });
  await run("orders", "10.5.0.5", { listens: ["common.yaml"] });
  await run("reports", "10.5.0.6", { reads: ["common.yaml"] });
});
after(() => {
  for (const it of processes.values()) it.kill();
  return world?.end();
});

test("the Clients tab lists every running client, outdated ones first, and keeps past use apart", async () => {
  const { page, close } = await enterAs(world, "developer", CLIENTS_TAB, { bypassCSP: true });
  const requests = [];
  page.on("request", (it) => requests.push(`${it.method()} ${it.url()}`));
  const count = (pattern) => requests.filter((it) => pattern.test(it)).length;
  await page.getByText("Known running clients: 5").waitFor(POLLED);
  const counts = await page.locator(".known-summary .dot").allInnerTexts();
  assert.deepEqual(counts, ["Outdated: 2", "Unknown: 0", "On a gray release: 1", "Current: 2"]);
  const shown = await rows(page, "Clients").allInnerTexts();
  [
    /^stuck.*Outdated\s+\d+\s+Listens/s,
    /^payments.*Outdated\s+\d+\s+Does not listen/s,
    /^canary.*Gray release beta\s+\d+\s+Listens/s,
    /^orders.*Current\s+\d+\s+Listens/s,
    /^reports.*Current\s+\d+\s+Does not listen/s,
  ].forEach((expected, at) => assert.match(shown[at], expected));
  await page.getByText(/usually at a restart.*It can miss a client/).waitFor();
  assert.equal(count(/^GET .*configs\/readers|changes\/reach/), 0);

  await page.getByText("Past use", { exact: true }).click();
  await row(page, "Past use", "10.5.0.3").waitFor();
  assert.equal(await rows(page, "Clients").count(), 5);
  await assertAccessible(page);
  await button(page, "中文").click();
  await page.setViewportSize(NARROW);
  await row(page, "客户端", /payments.*未更新.*未监听/).waitFor();
  await assertAccessible(page);
  await close();
});

test("the review asks only for the listeners, and leaves out those of a gray release by labels", async () => {
  const release = "/quorate/v1/gray/release?group=DEFAULT_GROUP&dataId=own.yaml";
  await sendJson(world.server, "PUT", release, { labels: "zone=a", content: "a: 3" });
  await run("zoned", "10.5.0.7", { listens: ["own.yaml"], labels: { app_zone: "a" } });
  const { page, close } = await world.enter(configUrl("own.yaml"));
  const request = page.waitForRequest(LIST);
  const form = await reviewEdit(page, "own.yaml", "a: 2");
  await form.getByText("1 listener will be notified · 10.5.0.1").waitFor();
  assert.doesNotMatch((await request).url(), /all=/);
  await close();
});

test("the Clients tab reports an overloaded node", async () => {
  const { page, close } = await world.enter(configUrl("common.yaml"));
  const known = { current: 0, outdated: 0, gray: 0, unknown: 0, others: [], totalOthers: 0 };
  await rewrite(page, LIST, (it) => ({ ...it, total: 0, current: 0, clients: [], known, incomplete: ["overloaded"] }));
  await tab(page, "Clients").click();
  await page.getByText("may be incomplete: the node is busy").waitFor();
  assert.equal(await page.getByText(/known running clients/i).count(), 0);
  await close();
});

test("no page takes the empty response of an overloaded node for the absence of clients", async () => {
  const { page, close } = await world.enter("/console/help");
  await page.getByRole("heading", { level: 1 }).waitFor();
  const incomplete = ["overloaded"];
  const json = { total: 0, withProblems: 0, clients: [], next: null, silentNodes: 0, isCut: true, sdks: {}, incomplete };
  await page.route("**/quorate/v1/clients?*", (route) => route.fulfill({ json }));
  await page.route("**/quorate/v1/clients/keys?*", (route) => route.fulfill({ json: { groups: [], incomplete } }));
  for (const path of ["clients", "search", "client?name=orders&tab=keys", "client?name=orders"]) {
    await page.goto(`/console/${path}`);
    if (path === "search") await searchBox(page).fill("nothing");
    await page.getByText("The node is too busy to list the clients.").waitFor();
    assert.doesNotMatch(await page.locator(".page").innerText(), /No match|not found|Nothing|No keys|size limit/);
  }
  await page.unroute("**/quorate/v1/clients?*");
  await row(page, "Processes", "Connected").waitFor(POLLED);
  await close();
});

test("the overview names a check that failed with an internal error", async () => {
  const { page, close } = await world.enter("/console/help");
  const incomplete = [{ reason: "internal", checks: ["clients"] }];
  await rewrite(page, "**/quorate/v1/problems*", (it) => ({ ...it, incomplete }));
  await page.getByRole("link", { name: "Overview" }).click();
  await page.getByText("Not checked: clients. An internal error occurred").waitFor();
  await close();
});

test("an application is green only if all of its configurations are current", async () => {
  const { page, close } = await world.enter("/console/client?name=reports");
  assert.equal(await tone(row(page, "Processes", "Connected")), "good");
  assert.equal(await tone(row(page, "Configurations", /common\.yaml.*Current/)), "good");
  await rewrite(page, "**/quorate/v1/clients?*", (list) => {
    for (const it of list.clients[0].items) it.state &&= "unknown";
    return { ...list, incomplete: ["sharedAddress"] };
  });
  await page.getByText("may be incomplete: several clients at one address").waitFor(POLLED);
  assert.equal(await tone(row(page, "Processes", "Configurations in an unknown state: 1")), "neutral");
  assert.equal(await tone(row(page, "Configurations", /common\.yaml.*Unknown/)), "neutral");
  await close();
});

test("the list of applications is not green for one with an outdated configuration", async () => {
  const { page, close } = await enterAs(world, "developer", "/console/clients");
  const application = (name) => page.getByRole("row").filter({ has: page.getByRole("link", { name, exact: true }) });
  const tones = (name) => application(name).locator(".dot").evaluateAll((all) => all.map((it) => it.className));
  await application("payments").getByText("With an outdated configuration: 1").waitFor(POLLED);
  assert.deepEqual(await tones("payments"), ["dot neutral", "dot warn"]);
  // This application does not listen either, but has read the current version.
  assert.deepEqual(await tones("reports"), ["dot good"]);
  await close();
});

test("after a node restart, every page still shows the outdated file of a process that reconnected", async () => {
  await world.server.restart();
  await processes.get("payments").reconnect();
  const { page, close } = await enterAs(world, "developer", CLIENTS_TAB, { bypassCSP: true });
  const listed = row(page, "Clients", /payments.*Outdated.*Last read.*Does not listen/);
  await listed.getByRole("link", { name: "payments" }).click(POLLED);
  const process = row(page, "Processes", /Connected · Outdated configurations: 1.*Seen since/);
  assert.equal(await tone(process), "warn");
  assert.doesNotMatch(await page.locator(".page").innerText(), /Started/);
  const [outdated, current] = await rows(page, "Configurations").all();
  assert.match(await outdated.innerText(), /common\.yaml.*Outdated · Holds revision \d+, current \d+.*Last read/s);
  assert.deepEqual([await tone(outdated), await tone(current)], ["warn", "good"]);
  await assertAccessible(page);
  await page.setViewportSize(NARROW);
  await assertAccessible(page);
  await tab(page, "Keys").click();
  assert.equal(await tone(row(page, "Held configurations", /common\.yaml.*Outdated/)), "warn");
  await close();
});
