// What the service pages say about protection and overrides, the registration of instances, and errors in their forms.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, test } from "node:test";

import { NARROW } from "../browser.mjs";
import {
  assertAccessible,
  button,
  createUser,
  dialog,
  enterAs,
  field,
  postJson,
  selectAction,
  sendJson,
  submit,
} from "../management.mjs";
import { until } from "../server.mjs";
import { startFixture } from "../user_actions.mjs";

const SERVICE = "/v3/console/ns/service";
/** Nothing listens on the test ports at this address. */
const DEAD_IP = "127.0.0.9";

let world;
let server;
let address;
before(async () => {
  world = await startFixture();
  server = world.server;
  address = `127.0.0.1:${server.ports[0]}`;
});
after(() => world?.end());

const path = (name, tab = "instances") => `/console/service?group=DEFAULT_GROUP&name=${name}&tab=${tab}`;
const register = (serviceName, fields = {}) =>
  server.request("POST", "/nacos/v3/admin/ns/instance", {
    serviceName,
    ip: "127.0.0.1",
    port: server.ports[0],
    ephemeral: false,
    ...fields,
  });
const read = (route, name) => sendJson(server, "GET", `/quorate/v1/services/${route}?group=DEFAULT_GROUP&service=${name}`);
const instances = async (name) => (await read("instances", name)).instances;
const override = (service, fields) =>
  postJson(server, "/quorate/v1/services/instances", {
    group: "DEFAULT_GROUP",
    service,
    instances: [{ ip: "127.0.0.1", port: server.ports[0] }],
    ...fields,
  });
const row = (page, name) => page.getByRole("row", { name });
/** Returns the text that a field shows below itself. */
const note = (form, label) => field(form, label).locator("xpath=../small");

test("a protected service without a healthy instance has none available", async () => {
  await register("shielded", { ip: DEAD_IP, healthy: false });
  await server.request("PUT", SERVICE, { serviceName: "shielded", protectThreshold: 0 });
  const { page, close } = await world.enter("/console/services?q=shielded");
  await row(page, /shielded.*Down.*Protection active.*0 \/ 1/).getByRole("link", { name: "shielded" }).click();
  await page.getByText("Still served").waitFor();
  await page.getByText("0 / 1", { exact: true }).waitFor();
  await page.goto("/console/overview");
  await page.getByRole("listitem").filter({ hasText: "shielded" }).getByText("0 / 1 available").waitFor();
  await close();
});

test("protection reads as off or on, and a negative threshold gets only a hint", async () => {
  await register("threshold");
  const { page, close } = await world.enter(path("threshold", "settings"));
  const form = page.getByRole("dialog");
  for (const [threshold, hint, shown] of [
    [0, /^On\. If no instance is healthy/, /^On\. If no instance is healthy/],
    [0.25, /^On\. .* 0\.25 or less/, /^On\. .* 0\.25 or less/],
    [-5, /^Protection is off, as with any negative value/, /^Off$/],
  ]) {
    await button(page, "Edit service").click();
    await field(form, "Protection threshold").fill(String(threshold));
    assert.match(await note(form, "Protection threshold").innerText(), hint);
    await submit(form, "Save");
    await page.getByRole("definition").getByText(shown).waitFor();
    assert.equal((await read("settings", "threshold")).protectThreshold, threshold);
  }
  await close();
});

test("an override is shown with the registered value, logged with both weights, and cleared", async () => {
  await register("pinned", { metadata: '{"zone":"a"}' });
  await register("pinned", { port: server.ports[1] });
  const { page, close } = await world.enter(path("pinned"), { viewport: NARROW, bypassCSP: true });
  await button(row(page, address), "Edit").click();
  const form = page.getByRole("dialog");
  await field(form, "Weight").fill("5");
  await field(form, "Value 1").fill("b");
  await submit(form, "Save");
  await register("pinned", { weight: 0, metadata: '{"zone":"a"}' });
  await row(page, address).getByText("Weight 5 (registered: 0) · zone=b (registered: a)").waitFor();
  assert.equal(await page.getByText("Overridden").count(), 1);
  await assertAccessible(page);

  await selectAction(page, address, "Clear overrides");
  await form.getByText("Weight 5 (registered: 0)").waitFor();
  assert.equal(await form.getByRole("alert").count(), 0);
  await submit(form, "Clear overrides");
  await page.getByText("Overridden").waitFor({ state: "detached" });
  const { weight, metadata, overrides } = (await instances("pinned")).find((it) => it.port === server.ports[0]);
  assert.deepEqual([weight, metadata, overrides], [0, { zone: "a" }, []]);
  await page.getByRole("link", { name: "Events" }).click();
  await row(page, /Operator change.*Weight changed from 1 to 5/).waitFor();
  await row(page, /Operator change.*Weight changed from 5 to 0/).waitFor();
  await close();
});

test("clearing the override that keeps the last instance serving is marked as an outage", async () => {
  await register("last", { weight: 0 });
  await override("last", { weight: 1 });
  const { page, close } = await world.enter(path("last"));
  await page.getByRole("checkbox", { name: "Select all" }).check();
  await button(page.locator(".bulk-instance-actions"), "Clear overrides").click();
  await page.getByRole("dialog").getByText("no healthy instance of last receives traffic").waitFor();
  await close();
});

test("a registered metadata key cannot be removed or renamed, unlike an operator's", async () => {
  await register("keys", { metadata: '{"zone":"a"}' });
  await override("keys", { metadata: { canary: "yes", zone: "b" } });
  const { page, close } = await world.enter(path("keys"));
  await button(row(page, address), "Edit").click();
  const form = page.getByRole("dialog");
  const keys = await form.getByLabel(/^Key \d/).evaluateAll((all) => all.map((it) => it.value));
  const [zone, canary] = ["zone", "canary"].map((it) => keys.indexOf(it) + 1);
  assert.ok(await button(form, `Remove entry ${zone}`).isDisabled());
  assert.equal(await field(form, `Key ${zone}`).isEditable(), false);
  await field(form, `Value ${zone}`).fill("a");
  await button(form, `Remove entry ${canary}`).click();
  await submit(form, "Save");
  const [{ metadata, overrides }] = await instances("keys");
  assert.deepEqual([metadata, overrides], [{ zone: "a" }, []]);
  await close();
});

test("the first instance of a persistent service is registered with its health check", async (context) => {
  const requests = [];
  const target = createServer((request, response) => response.writeHead(204).end(() => requests.push(request.url)));
  await once(target.listen(0, "127.0.0.1"), "listening");
  context.after(() => target.close());
  const { port } = target.address();
  const { page, close } = await world.enter("/console/services", { bypassCSP: true });
  const form = page.getByRole("dialog");
  await button(page, "Create service").click();
  await field(form, "Service name").fill("legacy");
  await field(form, "Instance type").selectOption("persistent");
  await submit(form, "Create");
  await button(page, "Register instance").click();
  await field(form, "Health check").selectOption("HTTP");
  await button(form, "Add entry").click();
  const values = { "IP address or host name": "127.0.0.1", "Instance port": `${port}`, Cluster: "east", Weight: "2" };
  const more = { "Check path": "/ready", "Expected status": "204", "Key 1": "zone", "Value 1": "a" };
  for (const [label, value] of Object.entries({ ...values, ...more })) await field(form, label).fill(value);
  assert.equal(await form.getByText("all instances in cluster").count(), 0);
  await assertAccessible(page);
  await submit(form, "Register instance");
  await row(page, new RegExp(`127.0.0.1:${port}.*Healthy.*2.*east.*zone=a`)).waitFor();
  await until("a health check", async () => requests.includes("/ready"));
  const settings = await read("settings", "legacy");
  assert.deepEqual([settings.protectThreshold, settings.clusters.east.healthChecker.expectedResponseCode], [-1, 204]);

  // A user without the permission for HTTP checks can add an instance that uses the existing one.
  await createUser(server, "writer", { "public:*:naming/*": "rw" });
  const writer = await enterAs(world, "writer", path("legacy"));
  const second = dialog(writer.page, "Register instance");
  await button(writer.page, "Register instance").click();
  for (const [label, value] of Object.entries({ ...values, Weight: "9" })) await field(second, label).fill(value);
  await button(second, "Register instance").click();
  await note(second, "IP address or host name").getByText("is already registered").waitFor();
  await field(second, "IP address or host name").fill(DEAD_IP);
  await field(second, "Check path").fill("/other");
  await second.getByText("This changes the check of all instances in cluster east.").waitFor();
  assert.ok(await button(second, "Register instance").isDisabled());
  await field(second, "Check path").fill("/ready");
  await submit(second, "Register instance");
  assert.deepEqual(await read("settings", "legacy"), settings);
  assert.deepEqual((await instances("legacy")).map((it) => it.weight).toSorted(), [2, 9]);
  await writer.close();

  await server.request("POST", SERVICE, { serviceName: "dynamic", ephemeral: true });
  await page.goto(path("dynamic"));
  await button(page, "Edit service").waitFor();
  assert.equal(await button(page, "Register instance").count(), 0);
  await close();
});

const LONG = "x".repeat(1025);
const HOST = ["IP address or host name", "IP 地址或主机名"];
const PORT = ["Instance port", "实例端口"];
const METADATA = [["Value 1", "值 1"], LONG, /1024/];
const CHECK = [
  [["Check path", "检查路径"], "/a b", /\/health/],
  [["Check path", "检查路径"], "http://127.0.0.1/health", /\/health/],
  [["Expected status", "预期状态码"], "99", /200.*599/],
  [["Request headers", "检查请求头"], "Content-Length:1", /name:value/],
  [["Timeout (ms)", "超时时间（毫秒）"], "1", /50.*30,000/],
];
const THRESHOLD = ["2", "", "half"].map((it) => [["Protection threshold", "保护阈值"], it, /0.*1/]);
const WEIGHT = ["-1", "10001", ""].map((it) => [["Weight", "权重"], it, /0.*10000/]);
/** Each form with its button, the valid input that it needs, and mistakes as a label, a value and the expected error. */
const FORMS = [
  {
    place: "/console/services",
    opener: ["Create service", "创建服务"],
    valid: [[["Service name", "服务名"], "fresh"]],
    mistakes: [
      ...["", "a b", "x".repeat(513)].map((it) => [["Service name", "服务名"], it, /512/]),
      [["Service name", "服务名"], "strict", /DEFAULT_GROUP/],
      ...["", "a b", "分组"].map((it) => [["Group", "分组"], it, /128/]),
      ...THRESHOLD,
      METADATA,
    ],
  },
  { place: path("strict"), opener: ["Edit service", "编辑服务"], mistakes: [...THRESHOLD, METADATA] },
  { place: path("strict", "settings"), opener: ["Edit", "编辑"], mistakes: [...CHECK, METADATA] },
  { place: path("strict"), opener: ["Edit", "编辑"], mistakes: [...WEIGHT, METADATA] },
  {
    place: path("strict"),
    opener: ["Register instance", "注册实例"],
    valid: [
      [HOST, DEAD_IP],
      [PORT, "1"],
    ],
    mistakes: [
      ...["", "127.0.0.1:80", "127.1", "http://localhost"].map((it) => [HOST, it, /IP/]),
      ...["", "0", "65536"].map((it) => [PORT, it, /65535/]),
      [["Cluster", "集群"], "a_b", /64/],
      ...WEIGHT,
      ...CHECK,
      METADATA,
    ],
  },
];

for (const [language, locale] of ["en-US", "zh-CN"].entries()) {
  test(`each form explains a mistake at its field, and stores nothing (${locale})`, async () => {
    await register("strict");
    const cluster = { healthChecker: { type: "HTTP" } };
    await postJson(server, "/quorate/v1/services/settings", { group: "DEFAULT_GROUP", service: "strict", cluster });
    const stored = async () => [
      await read("settings", "strict"),
      (await instances("strict")).map((it) => [it.port, it.overrides]),
      (await sendJson(server, "GET", "/quorate/v1/services")).total,
    ];
    const original = await stored();
    const { page, close } = await world.enter("/console/services");
    if (language === 1) await button(page, "中文").click();
    const form = page.getByRole("dialog");
    for (const { place, opener, valid = [], mistakes } of FORMS) {
      await page.goto(place);
      await button(page, opener[language]).click();
      for (const [label, value] of valid) await field(form, label[language]).fill(value);
      await button(form, ["Add entry", "添加一项"][language]).click();
      await field(form, ["Key 1", "键 1"][language]).fill("note");
      for (const [label, value, expected] of mistakes) {
        const input = field(form, label[language]);
        const previous = await input.inputValue();
        await input.fill(value);
        const save = form.locator("[type=submit]");
        if (await save.isEnabled()) await save.click();
        const error = await input.locator("xpath=ancestor::*[contains(@class, 'field')][1]/small[@class='error']").innerText();
        assert.match(error, expected, `${label[0]}: ${value}`);
        assert.equal(/\p{Script=Han}/u.test(error), language === 1, error);
        assert.equal(await form.locator("small.error").count(), 1, error);
        await input.fill(previous);
      }
      await submit(form, ["Cancel", "取消"][language]);
    }
    assert.deepEqual(await stored(), original);
    await close();
  });
}

test("a rejected field stays marked until its own input changes", async () => {
  const { page, close } = await world.enter("/console/services");
  await button(page, "Create service").click();
  const form = dialog(page, "Create service");
  await field(form, "Service name").fill("first");
  await field(form, "Group").fill("a b");
  await button(form, "Create").click();
  await form.getByText("Correct the marked field.").waitFor();
  await field(form, "Service name").fill("second");
  assert.match(await note(form, "Group").innerText(), /128/);
  await field(form, "Group").fill("ab");
  await note(form, "Group").waitFor({ state: "detached" });
  await close();
});

test("values that Nacos's routes have stored do not block the edit of another field", async () => {
  await register("odd");
  await server.request("PUT", SERVICE, { serviceName: "odd", protectThreshold: 7, metadata: '{" ":"x","team":"a"}' });
  const expected = await read("settings", "odd");
  const { page, close } = await world.enter(path("odd"));
  await button(page, "Edit service").click();
  await field(page.getByRole("dialog"), "Value 2").fill("b");
  await submit(page.getByRole("dialog"), "Save");
  assert.deepEqual(await read("settings", "odd"), { ...expected, metadata: { " ": "x", team: "b" } });
  await close();
});
