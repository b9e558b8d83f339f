// Service status, settings, health checks and instance management, against three nodes.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, test } from "node:test";

import { NARROW } from "../browser.mjs";
import {
  assertAccessible,
  assertConfirmation,
  button,
  createUser,
  dialog,
  enterAs,
  field,
  postJson,
  selectAction,
  submit,
} from "../management.mjs";
import { startFixture } from "../user_actions.mjs";
import { until } from "../server.mjs";

const SERVICE = "/v3/console/ns/service";
/** Nothing listens on the test ports at this address. */
const DEAD_IP = "127.0.0.9";

let world;
let server;
before(async () => {
  world = await startFixture(3);
  server = world.server;
  await server.request("POST", "/v3/console/core/namespace", { customNamespaceId: "prod", namespaceName: "Production" });
});
after(() => world?.end());

const key = (serviceName) => ({ namespaceId: "prod", groupName: "DEFAULT_GROUP", serviceName });
const servicePath = (name, tab = "instances") => `/console/service?ns=prod&group=DEFAULT_GROUP&name=${name}&tab=${tab}`;
const register = (name, fields = {}) =>
  server.request("POST", "/nacos/v3/admin/ns/instance", {
    ...key(name),
    ip: "127.0.0.1",
    port: server.ports[0],
    ephemeral: false,
    ...fields,
  });
const settings = async (name) => JSON.parse(await server.request("GET", SERVICE, key(name))).data;
/** Returns the instances as a client receives them. */
const clientList = async (name) => JSON.parse(await server.request("GET", "/nacos/v1/ns/instance/list", key(name))).hosts;
const row = (page, name) => page.getByRole("row").filter({ has: page.getByText(name, { exact: true }) });

test("the service list is colored and counted by the healthy instances that clients receive", async () => {
  const [first, second] = server.ports;
  const dead = { ip: DEAD_IP, healthy: false };
  const cases = [
    { name: "status-ok", instances: [{}, { port: second }], status: "Healthy", tone: "good", available: 2 },
    {
      name: "status-offline",
      instances: [{}, { port: second }],
      override: { isEnabled: false },
      status: "Down",
      tone: "bad",
      available: 0,
    },
    {
      name: "status-weightless",
      instances: [{ weight: 0 }, { port: second }],
      status: "Degraded",
      tone: "warn",
      available: 1,
    },
    { name: "status-unhealthy", instances: [{}, dead], status: "Degraded", tone: "warn", available: 1 },
    { name: "status-protected", instances: [{}, dead], threshold: 0.6, status: "Degraded", tone: "warn", available: 1 },
  ];
  for (const { name, instances, override, threshold } of cases) {
    for (const instance of instances) await register(name, instance);
    if (threshold) await server.request("PUT", SERVICE, { ...key(name), protectThreshold: threshold });
    if (!override) continue;
    const addresses = [first, second].map((port) => ({ ip: "127.0.0.1", port }));
    const target = { namespace: "prod", group: "DEFAULT_GROUP", service: name, instances: addresses };
    await postJson(server, "/quorate/v1/services/instances", { ...target, ...override });
  }
  const { page, close } = await world.enter("/console/services?ns=prod&q=status-");
  for (const { name, status, tone, available } of cases) {
    // Protection makes clients receive the dead instance as healthy.
    const usable = (await clientList(name)).filter((it) => it.enabled && it.ip !== DEAD_IP && it.weight > 0);
    assert.equal(usable.length, available, name);
    await row(page, name).getByText(`${usable.length} / 2`).waitFor();
    assert.equal(await row(page, name).locator(`.dot.${tone}`).innerText(), status);
  }
  assert.match(await page.getByRole("row").nth(1).innerText(), /status-offline[^]*2 offline/);
  await row(page, "status-protected").getByText("Protection active").waitFor();
  await page.getByRole("combobox", { name: "Status" }).selectOption("down");
  await page.getByText("1 service", { exact: true }).waitFor();
  await page.getByRole("link", { name: "status-offline" }).click();
  await page.getByText("No healthy instance receives traffic.").waitFor();
  assert.equal(await page.getByRole("table").locator(".dot.good").count(), 0);
  await close();
});

test("services are filtered by wildcard and by metadata", async () => {
  await register("vets-service", { metadata: JSON.stringify({ zone: "east" }) });
  await register("vets-service", { port: server.ports[1], metadata: JSON.stringify({ zone: "west" }) });
  await register("old-vets-service", { metadata: JSON.stringify({ zone: "west" }) });
  const { page, close } = await world.enter("/console/services?ns=prod");
  const expectNames = (names) =>
    until(
      `the list shows ${names}`,
      async () => String(await page.getByRole("table").getByRole("link").allInnerTexts()) === String(names),
    );
  await field(page, "Service or group").fill("vets*");
  await expectNames(["vets-service"]);
  await field(page, "Service or group").fill("*service*");
  await expectNames(["old-vets-service", "vets-service"]);
  await field(page, "Metadata (key=value)").fill("zone=east");
  await expectNames(["vets-service"]);
  await page.getByRole("link", { name: "vets-service" }).click();
  await page.getByText("zone=east").waitFor();
  await field(page, "Metadata (key=value)").fill("zone=w*");
  await page.getByText("zone=east").waitFor({ state: "detached" });
  await page.getByText("zone=west").waitFor();
  await close();
});

test("a service is created, validated against duplicates and deleted", async () => {
  const { page, close } = await world.enter("/console/services?ns=prod");
  const form = dialog(page, "Create service");
  await button(page, "Create service").click();
  await field(form, "Service name").fill("has space");
  await form.getByText("cannot contain whitespace").waitFor();
  await field(form, "Service name").fill("planned");
  assert.equal(await field(form, "Protection threshold").inputValue(), "-1");
  await field(form, "Protection threshold").fill("2");
  assert.ok(await button(form, "Create").isDisabled());
  await field(form, "Protection threshold").fill("0.3");
  await button(form, "Add entry").click();
  await field(form, "Key 1").fill("team");
  await field(form, "Value 1").fill("a=b, c");
  await submit(form, "Create");
  await page.getByRole("heading", { name: "No instances" }).waitFor();
  const { protectThreshold, metadata, ephemeral } = await settings("planned");
  assert.deepEqual([protectThreshold, metadata, ephemeral], [0.3, { team: "a=b, c" }, true]);

  await page.goBack();
  await button(page, "Create service").click();
  await field(form, "Service name").fill("planned");
  await button(form, "Create").click();
  await form.getByText("Service planned already exists in group DEFAULT_GROUP.").waitFor();
  await submit(form, "Cancel");

  await selectAction(page, "planned", "Delete service");
  const confirmation = dialog(page, "Delete service planned?");
  await assertConfirmation(confirmation, "Delete service", ["Production (prod)", "DEFAULT_GROUP"]);
  await submit(confirmation, "Delete service");
  await page.getByRole("link", { name: "planned" }).waitFor({ state: "detached" });
  await assert.rejects(settings("planned"), /404/);
  await close();
});

test("editing a service keeps its selector, multi-line metadata and concurrent changes", async () => {
  await register("edited");
  const selector = JSON.stringify({ type: "label", expression: "CONSUMER.label.zone = PROVIDER.label.zone" });
  const store = (metadata, protectThreshold) =>
    server.request("PUT", SERVICE, { ...key("edited"), protectThreshold, selector, metadata: JSON.stringify(metadata) });
  const original = { "a=b": " first\r\nsecond ", obsolete: "yes" };
  await store(original, 0.1);
  const { page, close } = await world.enter(servicePath("edited", "settings"));
  const form = dialog(page, "Edit service edited");
  await button(page, "Edit service").click();
  assert.ok(await button(page, "Delete service").isDisabled());
  await field(form, "Protection threshold").fill("0.4");
  await store({ ...original, owner: "colleague" }, 0.1);
  await submit(form, "Save");
  await page.getByText("0.4 or less").waitFor();
  assert.deepEqual((await settings("edited")).metadata, { ...original, owner: "colleague" });

  await button(page, "Edit service").click();
  await button(form, "Remove entry 2").click();
  await store({ ...original, owner: "colleague" }, 0.7);
  await submit(form, "Save");
  const saved = await settings("edited");
  assert.deepEqual(saved.metadata, { "a=b": original["a=b"], owner: "colleague" });
  assert.equal(saved.protectThreshold, 0.7);
  assert.equal(saved.selector.expression, JSON.parse(selector).expression);
  await close();
});

test("an HTTP health check is configured per cluster, and its failure is explained", async (context) => {
  const target = createServer((request, response) => response.writeHead(request.url === "/ready" ? 503 : 200).end());
  await once(target.listen(0, "127.0.0.1"), "listening");
  context.after(() => target.close());
  const { port } = target.address();
  await register("checked", { clusterName: "east" });
  await register("checked", { clusterName: "west", port: server.ports[1] });
  const tcp = { checkPort: 80, useInstancePort4Check: true, healthChecker: '{"type":"TCP"}' };
  await server.request("PUT", `${SERVICE}/cluster`, {
    ...key("checked"),
    clusterName: "east",
    ...tcp,
    metadata: '{"rack":"7"}',
  });
  await server.request("PUT", SERVICE, { ...key("checked"), protectThreshold: 0.1, metadata: '{"team":"ops"}' });
  const { page, close } = await world.enter(servicePath("checked", "settings"));
  await button(row(page, "east"), "Edit").click();
  const form = dialog(page, "Edit cluster east");
  await field(form, "Health check").selectOption("HTTP");
  await field(form, "Check path").fill("/ready");
  await field(form, "Request headers").fill("Referer");
  assert.ok(await button(form, "Save").isDisabled());
  await field(form, "Request headers").fill("X-Check:yes");
  await field(form, "Expected status").fill("204");
  await field(form, "Timeout (ms)").fill("2");
  assert.ok(await button(form, "Save").isDisabled());
  await field(form, "Timeout (ms)").fill("900");
  await field(form, "Use each instance's port").uncheck();
  await field(form, "Check port").fill(String(port));
  await submit(form, "Save");
  await row(page, "east").getByText("Status 204 within 900 ms").waitFor();
  const { clusterMap, metadata, protectThreshold } = await settings("checked");
  assert.deepEqual([metadata, protectThreshold, clusterMap.east.metadata], [{ team: "ops" }, 0.1, { rack: "7" }]);
  assert.deepEqual([clusterMap.east.healthChecker.headers, clusterMap.west.healthChecker.type], ["X-Check:yes", "TCP"]);
  await page.getByRole("link", { name: "Instances" }).click();
  await row(page, "east").getByText("Health check returned HTTP 503").waitFor({ timeout: 60_000 });

  // Without a health check, the operator sets the health.
  await page.getByRole("link", { name: "Settings" }).click();
  await button(row(page, "east"), "Edit").click();
  await field(form, "Health check").selectOption("NONE");
  await submit(form, "Save");
  await page.getByRole("link", { name: "Instances" }).click();
  await row(page, "east").getByText("Not checked; mark it healthy").waitFor();
  await selectAction(page, `127.0.0.1:${server.ports[0]}`, "Mark healthy");
  await row(page, "east").getByText("Not checked", { exact: true }).waitFor();
  await close();
});

test("protection marks the unhealthy instances that it serves, until it is turned off", async () => {
  await register("shielded", { ip: DEAD_IP, healthy: false });
  await server.request("PUT", SERVICE, { ...key("shielded"), protectThreshold: 0 });
  const { page, close } = await world.enter(servicePath("shielded"));
  await page.getByText("Still served").waitFor();
  await page.getByText("set the threshold to -1").waitFor();
  await button(page, "Edit service").click();
  const form = dialog(page, "Edit service shielded");
  await field(form, "Protection threshold").fill("-1");
  await submit(form, "Save");
  await page.getByText("Still served").waitFor({ state: "detached" });
  assert.equal((await clientList("shielded"))[0].healthy, false);
  await page.getByRole("link", { name: "Settings" }).click();
  await page.getByText("Off", { exact: true }).waitFor();
  await close();
});

/** Returns the settings that are in effect, which Nacos's routes do not tell from a stored threshold of 0. */
const nativeSettings = async (service) =>
  JSON.parse(
    await server.request("GET", "/quorate/v1/services/settings", { namespace: "prod", group: "DEFAULT_GROUP", service }),
  );

test("a first edit leaves protection off, and a threshold of 0 turns it on", async () => {
  for (const [name, open, edit] of [
    [
      "first-metadata",
      (page) => button(page, "Edit service"),
      async (form) => {
        await button(form, "Add entry").click();
        await field(form, "Key 1").fill("team");
      },
    ],
    ["first-timeout", (page) => button(row(page, "DEFAULT"), "Edit"), (form) => field(form, "Timeout (ms)").fill("900")],
  ]) {
    await register(name, { ip: DEAD_IP, healthy: false });
    const before = await nativeSettings(name);
    const { page, close } = await world.enter(servicePath(name, "settings"));
    const form = page.getByRole("dialog");
    await page.getByText("Off", { exact: true }).waitFor();
    await open(page).click();
    await edit(form);
    await submit(form, "Save");
    assert.notDeepEqual(await nativeSettings(name), before);
    assert.equal((await clientList(name))[0].healthy, false, name);

    await button(page, "Edit service").click();
    await field(form, "Protection threshold").fill("0");
    await submit(form, "Save");
    await until("protection", async () => (await clientList(name))[0].healthy);
    await close();
  }
});

test("taking an instance offline and online, or saving it unchanged, does not pin its weight", async () => {
  const address = `127.0.0.1:${server.ports[0]}`;
  const weight = async () => (await clientList("unpinned")).find((it) => it.port === server.ports[0])?.weight;
  await register("unpinned");
  await register("unpinned", { port: server.ports[1] });
  const { page, close } = await world.enter(servicePath("unpinned"));
  await button(row(page, address), "Take offline").click();
  await until("the instance is offline", async () => (await weight()) === undefined);
  await button(row(page, address), "Bring online").click();
  await until("the instance is online", async () => (await weight()) === 1);
  await register("unpinned", { weight: 2 });
  await until("the registered weight", async () => (await weight()) === 2);

  await button(row(page, address), "Edit").click();
  await submit(page.getByRole("dialog"), "Save");
  await register("unpinned", { weight: 0 });
  await until("the application has drained itself", async () => (await weight()) === 0);
  await close();
});

test("a dead persistent instance shows its cause and is deregistered after confirmation", async () => {
  await register("legacy");
  await register("legacy", { ip: DEAD_IP, healthy: false, clusterName: "old" });
  const address = `${DEAD_IP}:${server.ports[0]}`;
  const { page, close } = await world.enter(servicePath("legacy"), { viewport: NARROW, bypassCSP: true });
  await row(page, address).getByText("Connection refused").waitFor({ timeout: 30_000 });
  await assertAccessible(page);
  await selectAction(page, address, "Deregister");
  const confirmation = dialog(page, `Deregister ${address}?`);
  await assertConfirmation(confirmation, "Deregister", ["Production (prod)", "legacy", "old"]);
  assert.equal(await confirmation.getByRole("alert").count(), 0);
  await submit(confirmation, "Deregister");
  await row(page, address).waitFor({ state: "detached" });
  assert.deepEqual(
    (await clientList("legacy")).map((it) => it.ip),
    ["127.0.0.1"],
  );
  await selectAction(page, `127.0.0.1:${server.ports[0]}`, "Deregister");
  await page.getByRole("dialog").getByText("no healthy instance of legacy receives traffic").waitFor();
  await assertAccessible(page);
  await close();
});

test("missing service permissions are reported, and write actions are hidden", async () => {
  await register("guarded");
  await createUser(server, "reader", { "prod:*:naming/*": "r", "public:*:config/*": "r" });
  const { page, close } = await enterAs(world, "reader", "/console/services?ns=prod");
  await page.getByRole("link", { name: "guarded" }).waitFor();
  assert.equal(await button(page, "Create service").count(), 0);
  await page.getByRole("link", { name: "guarded" }).click();
  await page.getByText("You have read-only access to this service.").waitFor();
  assert.deepEqual(await page.getByRole("main").getByRole("button").allInnerTexts(), []);
  await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Services" }).click();
  await page.getByRole("combobox", { name: "Namespace" }).selectOption("public");
  await page.getByRole("heading", { name: "Permission denied" }).waitFor();
  await close();
});

test("only the node's 404 for the service means that it has no settings", async () => {
  await register("unrouted");
  const respondAs = (path) => async (route) =>
    route.fulfill({ response: await route.fetch({ url: `${server.address}/quorate/v1/services/${path}` }) });
  for (const [respond, message] of [
    [respondAs("settings?group=DEFAULT_GROUP&service=absent"), "This service has no stored settings"],
    [respondAs("unknown"), "The node has no route /quorate/v1/services/settings."],
    [(route) => route.fulfill({ status: 404 }), "HTTP 404"],
  ]) {
    const { page, close } = await world.enter("/console/help");
    await page.route("**/quorate/v1/services/settings?*", respond);
    await page.goto(servicePath("unrouted", "settings"));
    await page.getByText(message).waitFor();
    await close();
  }
});
