// Saving a form changes only what the user changed. Every form that edits a stored record belongs in `FORMS`.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { agentCard, direct, getAgent, getMcp, releaseAgent, releaseMcp, tool } from "../ai_registry.mjs";
import { configUrl } from "../config_pages.mjs";
import {
  button,
  changeAccess,
  createNamespace,
  createUser,
  field,
  postJson,
  selectAction,
  sendJson,
  submit,
} from "../management.mjs";
import { startFixture } from "../user_actions.mjs";

let world;
let server;
before(async () => {
  world = await startFixture();
  server = world.server;
});
after(() => world?.end());

const GROUP = "DEFAULT_GROUP";
const get = (path) => sendJson(server, "GET", `/quorate/v1/${path}`);
const put = (path, json) => sendJson(server, "PUT", `/quorate/v1/${path}`, json);
const omit = (record, ...names) => Object.fromEntries(Object.entries(record).filter(([it]) => !names.includes(it)));
const row = (page, name) => page.getByRole("row", { name });
const item = (page, hasText) => page.getByRole("listitem").filter({ hasText });
const form = (page) => page.getByRole("dialog");
const saveWith = (action) => (page) => submit(form(page), action);
const publish = async (page) => {
  await button(page, "Review and publish").click();
  await submit(form(page), "Publish");
};

/** Returns a config without the fields that every write changes. */
const config = async (id, key) => omit(await world.live(id, key), "id", "md5", "createTime", "modifyTime");
const rulesKey = (namespaceId) => ({ namespaceId, groupName: "QUORATE" });
async function storeRules(namespace, id, rules) {
  await createNamespace(server, namespace);
  const metadata = { type: "json", desc: "Rules", configTags: "a,b", appName: "ops" };
  await server.publish(id, JSON.stringify(rules), { ...rulesKey(namespace), ...metadata });
}
async function readRules(namespace, id) {
  const stored = await config(id, rulesKey(namespace));
  return { ...stored, content: JSON.parse(stored.content) };
}

async function storeService(service) {
  const instance = { ip: "127.0.0.1", port: server.ports[0] };
  const registered = { ephemeral: false, weight: 2, metadata: JSON.stringify({ zone: "a" }) };
  await server.request("POST", "/nacos/v3/admin/ns/instance", { serviceName: service, ...instance, ...registered });
  const healthChecker = { type: "HTTP", path: "/a", headers: "a:b", expectedResponseCode: 204, timeoutMs: 900 };
  await postJson(server, "/quorate/v1/services/settings", {
    group: GROUP,
    service,
    protectThreshold: 0.3,
    selector: "CONSUMER.label.a = PROVIDER.label.a",
    metadata: { team: "a", text: " first\r\nsecond " },
    cluster: { healthChecker, checkPort: server.ports[1], usesInstancePort: false, metadata: { rack: "7" } },
  });
  const overrides = { weight: 3, isEnabled: false, metadata: { zone: "b", zz: " x " } };
  await postJson(server, "/quorate/v1/services/instances", { group: GROUP, service, instances: [instance], ...overrides });
}
async function readService(name) {
  const query = `group=${GROUP}&service=${name}`;
  const [instance] = (await get(`services/instances?${query}`)).instances;
  // The health check runs meanwhile.
  const stable = omit(instance, "isHealthy", "unhealthy", "isProtected");
  return { ...(await get(`services/settings?${query}`)), instance: { ...stable, overrides: stable.overrides.toSorted() } };
}
const serviceForm = (name, tab, opener, edits) => ({
  name,
  store: () => storeService(name),
  read: () => readService(name),
  place: `/console/service?group=${GROUP}&name=${name}&tab=${tab}`,
  open: (page) => button(page, opener).click(),
  edits,
});

/** A day on which no test runs, so that its freeze is never in effect. */
const LATER_DAY = new Date(Date.now() + 3 * 86_400_000).toLocaleDateString("en-US", { weekday: "long" });
const POLICY = {
  // With approvals, every further edit of the policy would need a reviewer.
  rules: [
    { group: "PAY", dataId: "*.yml", approvals: 0, strategy: "careful", freeze: true },
    { group: "SHOP", approvals: 0, freeze: false },
  ],
  exemptDubbo: true,
  strategies: {
    careful: {
      steps: [
        { addresses: ["::1", "127.0.0.7"], bake: "90s" },
        { count: 2, bake: "2m", manual: true },
        { percent: 100, bake: "1h", manual: false },
      ],
      gates: [
        { type: "probe", path: "/health", port: 8081 },
        { type: "clients", maxLossPercent: 30, enabled: true },
      ],
      onUnknown: "rollback",
    },
  },
  freezes: [
    { from: "2099-01-01T00:00:30+08:00", until: "2099-01-02T00:00:30+08:00", reason: " sale " },
    { weekly: `${LATER_DAY} 08:00-${LATER_DAY} 18:00`, utcOffset: "+08:00", reason: "weekend" },
  ],
};
/** `opens` is the text of the list item whose dialog has the fields. */
const policyForm = (name, opens, edits) => ({
  name,
  store: () => storeRules(name, "policy.json", POLICY),
  read: () => readRules(name, "policy.json"),
  place: `/console/policy?ns=${name}`,
  async open(page) {
    await button(page, "Edit policy").click();
    if (opens) await button(item(page, opens), "Edit").click();
  },
  scope: opens ? form : (page) => row(page, "Rule 1"),
  async save(page) {
    if (opens) await submit(form(page), "Apply");
    await publish(page);
  },
  edits,
});

async function storeIntegration(name) {
  const url = `http://127.0.0.1:${server.ports[0]}/send?token=private`;
  await put(`endpoints/${name}`, { url, namespaces: "pub*", authorization: "Bearer x", headers: { "X-Team": "a" } });
  const filter = { types: ["service.down", "rollout.*", "policy.frozen"], namespace: "public", group: "G*", dataId: "*.yml" };
  await put(`webhooks/${name}-hook`, { endpoint: name, format: "dingtalk", secret: "SECdemo", ...filter });
}
async function readIntegration(name) {
  const webhook = omit(await get(`webhooks/${name}-hook`), "cursor", "lagSeconds");
  return { endpoint: await get(`endpoints/${name}`), webhook };
}

function storeMcp(name, specification) {
  const tools = { tools: [tool("a", "First"), tool("b", "Second")], toolsMeta: { b: { enabled: false } } };
  const resources = { resources: [{ name: "cities", uri: "weather://cities" }] };
  const common = { description: " Two\nlines ", repository: { url: "https://git.example/a" }, vendor: { a: 1 } };
  const endpoint = specification.protocol === "stdio" ? undefined : direct(server.ports[0]);
  return releaseMcp(server, name, "1", { server: { ...common, ...specification }, tools, resources, endpoint });
}
const REMOTE = { protocol: "http", frontProtocol: "mcp-streamable", remoteServerConfig: { exportPath: "/api", extra: 1 } };
const mcpForm = (name, specification, scope, edits) => ({
  name,
  store: () => storeMcp(name, specification),
  // The endpoints repeat the path.
  async read() {
    const stored = await getMcp(server, name);
    return { ...stored, backendEndpoints: stored.backendEndpoints?.map((it) => omit(it, "path")) };
  },
  place: `/console/mcp-server?name=${name}`,
  open: (page) => button(scope(page), "Edit").click(),
  edits,
});
const pageActions = (page) => page.locator(".page-actions");

const AGENT = {
  description: " Plans\ntrips ",
  capabilities: { streaming: true, pushNotifications: true, stateTransitionHistory: true },
  provider: { organization: "Example" },
  defaultInputModes: ["text/plain"],
  defaultOutputModes: ["application/json"],
  skills: [{ id: "plan", name: "Plan", description: "Books", tags: ["a"], examples: ["Go"], inputModes: ["image/png"] }],
  vendor: "kept",
};
let agentVersion = 1;

async function readAccess() {
  const { users, roles, issuers } = await get("access");
  const byName = (all) => Object.fromEntries(all.map((it) => [it.name, it]));
  return { user: byName(users).member, roles: omit(byName(roles), "ROLE_ADMIN"), issuers };
}

/**
 * `store` gives every field a value other than its default. An edit has the field's label, the input, the path of
 * the value that must change in the result of `read`, and that value if it differs from the input.
 */
const FORMS = [
  serviceForm("service", "settings", "Edit service", [
    ["Protection threshold", 0.7, "protectThreshold"],
    ["Value 1", "b", "metadata/team"],
  ]),
  serviceForm("cluster", "settings", "Edit", [
    ["Check path", "/b", "clusters/DEFAULT/healthChecker/path"],
    ["Expected status", 201, "clusters/DEFAULT/healthChecker/expectedResponseCode"],
    ["Request headers", "c:d", "clusters/DEFAULT/healthChecker/headers"],
    ["Timeout (ms)", 60, "clusters/DEFAULT/healthChecker/timeoutMs"],
    ["Check port", 1, "clusters/DEFAULT/checkPort"],
    ["Value 1", "8", "clusters/DEFAULT/metadata/rack"],
    ["Use each instance's port", true, "clusters/DEFAULT/usesInstancePort"],
  ]),
  serviceForm("instance", "instances", "Edit", [
    ["Weight", 4, "instance/weight"],
    ["Value 1", "c", "instance/metadata/zone"],
  ]),
  {
    name: "namespace",
    store: () =>
      server.request("POST", "/v3/console/core/namespace", {
        customNamespaceId: "shop",
        namespaceName: " The shop ",
        namespaceDesc: " Two\nlines ",
      }),
    read: async () => JSON.parse(await server.request("GET", "/v3/console/core/namespace", { namespaceId: "shop" })).data,
    place: "/console/namespaces",
    open: (page) => button(row(page, "shop"), "Edit").click(),
    edits: [
      ["Description", "Changed", "namespaceDesc"],
      ["Name", "Another shop", "namespaceShowName"],
    ],
  },
  {
    name: "config metadata",
    store: () =>
      server.publish("app.conf", '{"a": 1}\r\n', { type: "json", desc: " Two\nlines ", configTags: "b, a", appName: "web" }),
    read: () => config("app.conf"),
    place: configUrl("app.conf"),
    open: () => undefined,
    scope: (page) => page,
    save: publish,
    edits: [
      ["Application", "till", "appName"],
      ["Format", "yaml", "type"],
      ["Description", "Changed", "desc"],
      ["Tags", "c,d", "configTags"],
    ],
  },
  {
    name: "gray release",
    async store() {
      await server.publish("gray.conf", "a: 1\n", { type: "yaml", desc: "Stays", appName: "web" });
      const params = { dataId: "gray.conf", groupName: GROUP, content: "a: 2\r\n", type: "yaml", appName: "web" };
      await server.request("POST", "/v3/console/cs/config", params, { betaIps: "127.0.0.7" });
    },
    async read() {
      const key = { dataId: "gray.conf", groupName: GROUP };
      const { data } = JSON.parse(await server.request("GET", "/v3/console/cs/config/beta", key));
      const gray = { ...omit(data, "id", "modifyTime"), grayRule: JSON.parse(data.grayRule) };
      return { gray, current: await world.live("gray.conf") };
    },
    place: configUrl("gray.conf"),
    open: (page) => button(page.getByRole("note"), "Edit").click(),
    save: saveWith("Update gray release"),
    edits: [["Client IP addresses", "127.0.0.8", "gray/grayRule/expr"]],
  },
  {
    name: "masking",
    store: () => storeRules("vault", "secrets.json", { keys: ["license"], configs: ["*/*.pem"], exceptKeys: ["a.token"] }),
    read: () => readRules("vault", "secrets.json"),
    place: "/console/namespaces",
    open: (page) => selectAction(page, "vault", "Secret masking…"),
    edits: [
      ["Also mask these keys", "serial", "content/keys/0"],
      ["Hide these configurations entirely", "*/*.key", "content/configs/0"],
      ["Keys that are not secret", "b.token", "content/exceptKeys/0"],
    ],
  },
  policyForm("policy-rule", undefined, [
    ["Group", "BANK", "content/rules/0/group"],
    ["Data ID", "*.json", "content/rules/0/dataId"],
    ["Strategy", "standard", "content/rules/0/strategy"],
    ["Approvals", 3, "content/rules/0/approvals"],
  ]),
  policyForm("policy-strategy", "careful", [
    ["Bake time", "3m", "content/strategies/careful/steps/0/bake"],
    ["Path", "/ready", "content/strategies/careful/gates/0/path"],
    ["Port (optional)", 8082, "content/strategies/careful/gates/0/port"],
  ]),
  policyForm("policy-period", "2099", [
    ["Until", "2099-03-01T00:00", "content/freezes/0/until", "2099-03-01T00:00:00+00:00"],
    ["Reason (optional)", "audit", "content/freezes/0/reason"],
  ]),
  policyForm("policy-week", LATER_DAY.slice(0, 3), [
    ["Reason (optional)", "rest", "content/freezes/1/reason"],
    ["UTC offset", "+01:00", "content/freezes/1/utcOffset"],
  ]),
  {
    name: "endpoint",
    store: () => storeIntegration("first"),
    read: () => readIntegration("first"),
    place: "/console/integrations",
    open: (page) => button(row(page.getByRole("region", { name: "Endpoints" }), "first"), "Edit").click(),
    edits: [["Namespaces", "*", "endpoint/namespaces"]],
  },
  {
    name: "webhook",
    store: () => storeIntegration("second"),
    read: () => readIntegration("second"),
    place: "/console/integrations",
    open: (page) => selectAction(page, "second-hook", "Edit"),
    edits: [
      ["Namespace", "pub*", "webhook/namespace"],
      ["Group", "H*", "webhook/group"],
      ["Data ID", "*.json", "webhook/dataId"],
      ["policy.frozen", false, "webhook/types", ["service.down", "rollout.*"]],
    ],
  },
  {
    name: "roles of a user",
    async store() {
      await createUser(server, "member", { "public:*:config/*": "r", "public:*:naming/*": "rw" });
      await changeAccess(server, { grant: { role: "viewers", resource: "public:G:config/*", action: "r" } });
    },
    read: readAccess,
    place: "/console/access",
    open: (page) => button(row(page, "member"), "Edit roles").click(),
    edits: [
      ["viewers", true, "user/roles", ["member", "viewers"]],
      ["member", false, "user/roles", ["viewers"]],
    ],
  },
  mcpForm("remote-mcp", REMOTE, pageActions, [
    ["Path", "/v2", "remoteServerConfig/exportPath"],
    ["Description", "Changed", "description"],
  ]),
  mcpForm("local-mcp", { protocol: "stdio", localServerConfig: { command: "a" } }, pageActions, [
    ["Start command", '{"command": "b"}', "localServerConfig", { command: "b" }],
    ["Description", "Changed", "description"],
  ]),
  mcpForm("mcp-tool", REMOTE, (page) => page.getByRole("region", { name: "b", exact: true }), [
    ["Description", "Changed", "toolSpec/tools/1/description"],
    ["Enabled", true, "toolSpec/toolsMeta/b/enabled"],
  ]),
  {
    name: "agent",
    store: () => releaseAgent(server, agentCard("planner", "1", AGENT), { registrationType: "SERVICE" }),
    read: async () => omit(await getAgent(server, "planner"), "version"),
    place: "/console/agent?name=planner",
    async open(page) {
      await button(page, "New version").click();
      await field(form(page), "Version").fill(String((agentVersion += 1)));
    },
    save: saveWith("Release"),
    edits: [
      ["Streaming", false, "capabilities/streaming"],
      ["Tags", "b", "skills/0/tags/0"],
      ["Description", "Changed", "description"],
    ],
  },
];

async function enter(control, input) {
  if (typeof input === "boolean") return control.setChecked(input);
  const isSelect = await control.evaluate((it) => it.tagName === "SELECT");
  return isSelect ? control.selectOption(input) : control.fill(String(input));
}

for (const { name, store, read, place, open, scope = form, save = saveWith("Save"), edits } of FORMS) {
  test(`${name}: each field changes alone`, async () => {
    await store();
    const expected = await read();
    const { page, close } = await world.enter(place, { timezoneId: "UTC" });
    for (const [at, [label, input, path, value = input]] of edits.entries()) {
      if (at > 0) await page.goto(place);
      await open(page);
      await enter(field(scope(page), label).first(), input);
      await save(page);
      const names = path.split("/");
      const parent = names.slice(0, -1).reduce((record, it) => record[it], expected);
      assert.notDeepEqual(parent[names.at(-1)], value, `${label} already has this value`);
      parent[names.at(-1)] = value;
      assert.deepEqual(await read(), expected);
    }
    await close();
  });
}

/** Opens a form, and enters the inputs, by label. */
async function openEdited(place, open, inputs) {
  const opened = await world.enter(place);
  await open(opened.page);
  for (const [label, input] of Object.entries(inputs)) await enter(field(form(opened.page), label), input);
  return { ...opened, dialog: form(opened.page) };
}
const editNamespace = (id, inputs) =>
  openEdited("/console/namespaces", (page) => button(row(page, id), "Edit").click(), inputs);
const endpointRow = (page, name) => row(page.getByRole("region", { name: "Endpoints" }), name);
const editEndpoint = (name, inputs) =>
  openEdited("/console/integrations", (page) => button(endpointRow(page, name), "Edit").click(), inputs);
const editWebhook = (name, inputs) => openEdited("/console/integrations", (page) => selectAction(page, name, "Edit"), inputs);
const receiverUrl = (path) => `http://127.0.0.1:${server.ports[0]}/${path}`;

test("namespace: a concurrent edit of the other field is kept", async () => {
  const path = "/v3/console/core/namespace";
  for (const [namespaceId, label, theirs, expected] of [
    ["renamed", "Description", { namespaceName: "Theirs", namespaceDesc: "" }, ["Theirs", "Mine"]],
    ["described", "Name", { namespaceName: "described", namespaceDesc: "Theirs" }, ["Mine", "Theirs"]],
  ]) {
    await createNamespace(server, namespaceId);
    const { dialog, close } = await editNamespace(namespaceId, { [label]: "Mine" });
    await server.request("PUT", path, { namespaceId, ...theirs });
    await submit(dialog, "Save");
    const { data } = JSON.parse(await server.request("GET", path, { namespaceId }));
    assert.deepEqual([data.namespaceShowName, data.namespaceDesc], expected);
    await close();
  }
});

test("endpoint: a concurrent edit of other fields is kept", async () => {
  const stored = { url: receiverUrl("old"), namespaces: "pub*" };
  const secrets = { authorization: "Bearer theirs", headers: { "X-Team": "a" } };
  for (const [name, inputs, theirs, mine] of [
    ["moved", { Namespaces: "*" }, { url: receiverUrl("new?token=private"), ...secrets }, { namespaces: "*" }],
    ["widened", { URL: receiverUrl("mine") }, { namespaces: "*" }, { url: receiverUrl("mine") }],
  ]) {
    await put(`endpoints/${name}`, stored);
    const { dialog, close } = await editEndpoint(name, inputs);
    await put(`endpoints/${name}`, { ...stored, ...theirs });
    const expected = { ...(await get(`endpoints/${name}`)), ...mine };
    await submit(dialog, "Save");
    assert.deepEqual(await get(`endpoints/${name}`), expected);
    await close();
  }
});

test("endpoint: one user's headers are not combined with another user's URL", async () => {
  const stored = { url: receiverUrl("old"), namespaces: "*" };
  for (const [name, inputs, theirs] of [
    ["redirected", { "Authorization header (optional)": "Bearer mine" }, { url: receiverUrl("theirs") }],
    ["secured", { URL: receiverUrl("mine") }, { authorization: "Bearer theirs" }],
  ]) {
    await put(`endpoints/${name}`, stored);
    const { dialog, close } = await editEndpoint(name, inputs);
    await put(`endpoints/${name}`, { ...stored, ...theirs });
    const expected = await get(`endpoints/${name}`);
    await button(dialog, "Save").click();
    await dialog.getByText(`Nothing was saved, because another user changed ${name}`).waitFor();
    assert.deepEqual(await get(`endpoints/${name}`), expected);
    await close();
  }
});

test("webhook: a concurrent edit of other fields is kept", async () => {
  await storeIntegration("third");
  await put("endpoints/spare", { url: receiverUrl("spare"), namespaces: "*" });
  const { dialog, close } = await editWebhook("third-hook", { Group: "MINE" });
  const theirs = { endpoint: "spare", format: "slack", types: ["service.down"], namespace: "pub*", dataId: "*.json" };
  await put("webhooks/third-hook", { ...theirs, group: "G*" });
  const expected = { ...(await readIntegration("third")).webhook, group: "MINE" };
  await submit(dialog, "Save");
  assert.deepEqual((await readIntegration("third")).webhook, expected);
  await close();
});

test("saving reports a concurrent deletion, and does not recreate the record", async () => {
  await createNamespace(server, "gone");
  await storeIntegration("gone");
  for (const [edit, name, path, params] of [
    [editNamespace, "gone", "/v3/console/core/namespace", { namespaceId: "gone" }],
    [editWebhook, "gone-hook", "/quorate/v1/webhooks/gone-hook"],
    [editEndpoint, "gone", "/quorate/v1/endpoints/gone"],
  ]) {
    const { dialog, close } = await edit(name, {});
    await server.request("DELETE", path, params);
    await button(dialog, "Save").click();
    await dialog.getByText("does not exist.").waitFor();
    await close();
  }
});
