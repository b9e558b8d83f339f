// The MCP server pages: the list, releases, edits, versions and tool diffs.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { direct, getMcp, mcpText, ORDER_TOOLS, releaseMcp, tool } from "../ai_registry.mjs";
import { NARROW } from "../browser.mjs";
import {
  assertAccessible,
  assertConfirmation,
  button,
  dialog,
  field,
  selectAction,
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

const DETAIL = "/console/mcp-server?name=";
const card = (page, name) => page.getByRole("region", { name, exact: true });
const openTab = (page, name) => page.getByRole("navigation", { name: "Sections" }).getByRole("link", { name }).click();

async function releaseTwoVersions(name) {
  await releaseMcp(server, name, "1.0", { tools: { tools: ORDER_TOOLS[0] } });
  await releaseMcp(server, name, "2.0", { tools: { tools: ORDER_TOOLS[1] }, isFirst: false });
}

test("a server is created, shows its endpoint and gets a staged version", async () => {
  const [port] = server.ports;
  const { page, close } = await world.enter("/console/mcp-servers", { bypassCSP: true });
  await page.getByText("No MCP servers in public").waitFor();
  await button(page, "Create MCP server").click();
  const form = dialog(page, "Create MCP server");
  await form.waitFor();
  await page.keyboard.type("com.example/shop");
  assert.equal(await field(form, "Name").inputValue(), "com.example/shop");
  await field(form, "Host").fill("127.0.0.1");
  await field(form, "Port").fill(String(port));
  await field(form, "Tools").fill('{"tools": [');
  await form.getByText("Invalid JSON").waitFor();
  assert.ok(await button(form, "Create").isDisabled());
  await field(form, "Tools").fill('{"tools": [{"name": "a", "inputSchema": 1}]}');
  await button(form, "Create").click();
  await form.getByText("Missing or invalid: tools[0].inputSchema").waitFor();
  await field(form, "Tools").fill(JSON.stringify({ tools: ORDER_TOOLS[0] }));
  await field(form, "Resources").fill('{"resources": [{"name": "policy", "uri": "shop://policy"}]}');
  await assertAccessible(page);
  await submit(form, "Create");
  await card(page, "get_order")
    .getByRole("row", { name: /orderId\s*Required string The order number/ })
    .waitFor();
  await openTab(page, "Resources");
  await page.getByRole("row", { name: "shop://policy" }).waitFor();
  await openTab(page, "Connection");
  const url = `http://127.0.0.1:${port}/mcp`;
  await page.getByRole("row", { name: url }).waitFor();
  const snippet = JSON.parse(await page.locator(".snippet pre").innerText());
  assert.deepEqual(snippet, { mcpServers: { "com.example/shop": { type: "http", url } } });

  await button(page, "New version").click();
  const release = dialog(page, "New version of com.example/shop");
  await field(release, "Version").fill("1.0.0");
  await release.getByText("Version 1.0.0 already exists.").waitFor();
  await field(release, "Version").fill("1.1.0");
  await field(release, "Make this the latest version").uncheck();
  assert.equal(await field(release, "Endpoints").inputValue(), "direct");
  assert.ok(await button(release, "Release").isEnabled());
  await field(release, "Endpoints").selectOption("registered");
  await submit(release, "Release");
  await page.getByText("Not the latest").waitFor();
  assert.equal((await getMcp(server, "com.example/shop")).version, "1.0.0");
  const staged = await getMcp(server, "com.example/shop", { version: "1.1.0" });
  assert.deepEqual(staged.toolSpec.tools, ORDER_TOOLS[0]);
  assert.equal(staged.remoteServerConfig.serviceRef.serviceName, "com.example/shop::1.1.0");
  await openTab(page, "Connection");
  await page.getByText("No live endpoints").waitFor();
  const instance = { groupName: "mcp-endpoints", serviceName: "com.example/shop::1.1.0", ip: "127.0.0.1", port };
  await server.request("POST", "/nacos/v1/ns/instance", instance);
  await page.getByRole("row", { name: url }).waitFor();
  await close();
});

test("the configuration pages hide registry documents until asked", async () => {
  await server.publish("visible-mcp.txt", "ordinary");
  await releaseMcp(server, "tucked-away", "1");
  const { page, close } = await world.enter("/console/");
  const documents = page.getByText("-mcp-versions.json");
  const checkbox = page.getByRole("checkbox", { name: "Show AI registry documents" });
  for (const path of ["", "compare?with=elsewhere", "configs?q=mcp"]) {
    await page.goto(`/console/${path}`);
    await page.getByText("visible-mcp.txt").first().waitFor();
    assert.equal(await documents.count(), 0, path);
    if (path === "") continue;
    await checkbox.click();
    await documents.first().waitFor();
  }
  await page.goto("/console/changes");
  await page.getByRole("link", { name: "visible-mcp.txt" }).waitFor();
  const link = page.getByRole("link", { name: "tucked-away" });
  assert.equal(await link.count(), 0);
  await checkbox.click();
  await link.first().click();
  await page.getByText("This version declares no tools.").waitFor();
  await close();
});

test("the list is searched and paged, and reports an unusable index", async () => {
  const names = Array.from({ length: 130 }, (_, at) => `bulk-${String(at).padStart(3, "0")}`);
  await Promise.all(names.map((name) => releaseMcp(server, name, "1")));
  const { page, close } = await world.enter("/console/mcp-servers?q=BULK");
  await page.getByText("130 servers").waitFor();
  await page.locator(".scroll").evaluate((it) => (it.scrollTop = it.scrollHeight));
  await page.getByRole("link", { name: "bulk-129" }).waitFor();
  await page.getByRole("searchbox").fill("lk-12");
  await page.getByText("10 servers").waitFor();
  await releaseMcp(server, "bulk-12x", "1");
  await page.getByText("11 servers").waitFor();
  await page.getByRole("link", { name: "bulk-125" }).click();
  await page.getByText("This version declares no tools.").waitFor();
  await page.getByRole("navigation", { name: "Breadcrumb" }).getByRole("link").click();
  await page.getByText("11 servers").waitFor();
  await server.publish("broken-mcp-versions.json", "[]", { groupName: "mcp-server-versions" });
  await page.getByText("cannot be used and are not listed (1)").click();
  await page.getByText("broken-mcp-versions.json").first().waitFor();
  await close();
});

test("edits keep unknown fields, large numbers, the endpoint and the latest version", async () => {
  const schema = '{"type":"object","properties":{"id":{"maximum":9223372036854775807,"minimum":1.0}}}';
  const tools = `{"tools":[{"name":"constructor","description":"Old","inputSchema":${schema}}],"vendor":1}`;
  const remote = { protocol: "mcp-sse", owner: "team-a", remoteServerConfig: { exportPath: "/sse", hint: "x" } };
  await releaseMcp(server, "edited", "1", { server: remote, tools, endpoint: direct(server.ports[0]) });
  await releaseMcp(server, "edited", "2", { isFirst: false });
  const original = await getMcp(server, "edited", { version: "1" });
  const { page, close } = await world.enter(`${DETAIL}edited`);
  await field(page, "Version").selectOption("1");
  await button(card(page, "constructor"), "Edit").click();
  const toolForm = dialog(page, "Edit tool constructor");
  await field(toolForm, "Description").fill("New");
  await field(toolForm, "Enabled").uncheck();
  await submit(toolForm, "Save");
  await card(page, "constructor").getByText("Disabled").waitFor();
  await button(page.locator(".page-actions"), "Edit").click();
  await field(dialog(page, "Edit edited"), "Description").fill("Described");
  await submit(dialog(page, "Edit edited"), "Save");
  await page.getByText("Described", { exact: true }).waitFor();
  await selectAction(page, "edited", "Disable");
  await submit(dialog(page, "Disable version 1?"), "Disable");
  await page.locator(".page-title").getByText("Disabled").waitFor();

  const toolSpec = {
    ...original.toolSpec,
    tools: [{ ...original.toolSpec.tools[0], description: "New" }],
    toolsMeta: { constructor: { enabled: false } },
  };
  const expected = { ...original, description: "Described", enabled: false, toolSpec };
  assert.deepEqual(await getMcp(server, "edited", { version: "1" }), expected);
  assert.ok((await mcpText(server, "edited", { version: "1" })).includes(schema));
  await selectAction(page, "edited", "Enable");
  await submit(dialog(page, "Enable version 1?"), "Enable");
  await button(card(page, "constructor"), "Edit").click();
  await field(toolForm, "Enabled").check();
  await submit(toolForm, "Save");
  const restored = await getMcp(server, "edited", { version: "1" });
  assert.deepEqual([restored.enabled, restored.toolSpec.toolsMeta], [true, { constructor: { enabled: true } }]);
  await close();
});

test("an edit does not overwrite a change made while its dialog was open", async () => {
  const publish = (a, b, isFirst) =>
    releaseMcp(server, "shared", "1", { tools: { tools: [tool("a", a), tool("b", b)] }, isFirst });
  const descriptions = async () => (await getMcp(server, "shared")).toolSpec.tools.map((it) => it.description);
  await publish("a0", "b0", true);
  const { page, close } = await world.enter(`${DETAIL}shared`);
  await button(card(page, "a"), "Edit").click();
  await field(dialog(page, "Edit tool a"), "Description").fill("mine");
  await publish("a0", "theirs", false);
  await submit(dialog(page, "Edit tool a"), "Save");
  assert.deepEqual(await descriptions(), ["mine", "theirs"]);
  await card(page, "a").getByText("mine").waitFor();

  for (const [scope, title] of [
    [card(page, "a"), "Edit tool a"],
    [page.locator(".page-actions"), "Edit shared"],
  ]) {
    await button(scope, "Edit").click();
    const form = dialog(page, title);
    await field(form, "Description").fill("stale");
    await publish(title, "theirs", false);
    await button(form, "Save").click();
    await form.getByText("this version changed while you were editing").waitFor();
    assert.deepEqual(await descriptions(), [title, "theirs"]);
    await button(form, "Cancel").click();
    await card(page, "a").getByText(title).waitFor();
  }
  await close();
});

test("the diff marks breaking changes, in both languages", async () => {
  await releaseTwoVersions("compared");
  const { page, close } = await world.enter(`${DETAIL}compared&tab=versions`);
  await page.getByRole("row", { name: /^2\.0/ }).getByRole("link", { name: "Compare" }).click();
  await page.getByText("Version 2.0 can break clients of 1.0.").waitFor();
  await page.getByText("Tools: 1 added, 1 removed, 1 changed.").waitFor();
  assert.match(await card(page, "cancel_order").innerText(), /Breaking\s+Tool removed/);
  assert.match(await card(page, "request_refund").innerText(), /Compatible\s+Tool added/);
  const search = card(page, "search_orders");
  await search.getByRole("row", { name: /customer Now required.*Breaking/ }).waitFor();
  await search.getByRole("row", { name: /limit Constraint maximum changed.*500.*100.*Breaking/ }).waitFor();
  assert.equal(await card(page, "get_order").count(), 0);
  await button(page, "Swap").click();
  await search.getByRole("row", { name: /customer Now optional.*Compatible/ }).waitFor();
  await page.getByRole("button", { name: "中文" }).click();
  await search.getByRole("row", { name: /customer 改为可选/ }).waitFor();
  await field(page, "目标版本").selectOption("2.0");
  await page.getByText("没有差异").waitFor();
  await close();
});

test("a version is made the latest, and the latest is not deleted while another remains", async () => {
  await releaseTwoVersions("pruned");
  const { page, close } = await world.enter(`${DETAIL}pruned&version=1.0&tab=versions`);
  await button(page.getByRole("row", { name: /^1\.0/ }), "Set as latest").click();
  const promotion = dialog(page, "Make 1.0 the latest version?");
  await promotion.getByText("Version 1.0 can break clients of 2.0.").waitFor();
  await submit(promotion, "Set as latest");
  const promoted = await getMcp(server, "pruned");
  assert.deepEqual([promoted.version, promoted.toolSpec.tools], ["1.0", ORDER_TOOLS[0]]);
  await button(page.getByRole("row", { name: /^1\.0\s*Latest/ }), "Delete version").click();
  const deletion = dialog(page, "Delete version 1.0?");
  await assertConfirmation(deletion, "Delete version", ["public", "pruned", "Clients would get version 2.0."]);
  assert.ok(await button(deletion, "Delete version").isDisabled());
  await submit(deletion, "Cancel");

  await releaseMcp(server, "pruned", "3.0", { isFirst: false });
  await page.goto(`${DETAIL}pruned&tab=versions`);
  const deleteRow = (name) => button(page.getByRole("row", { name }), "Delete version").click();
  const rollback = dialog(page, "Delete version 3.0?");
  await deleteRow(/^3\.0\s*Latest/);
  assert.ok(await button(rollback, "Delete version").isDisabled());
  await submit(rollback, "Cancel");
  await deleteRow(/^1\.0/);
  await submit(deletion, "Delete version");
  await page.getByRole("row", { name: /^1\.0/ }).waitFor({ state: "detached" });
  await deleteRow(/^3\.0\s*Latest/);
  await assertConfirmation(rollback, "Delete version", ["Clients would get version 2.0."]);
  assert.ok(await button(rollback, "Delete version").isDisabled());
  await submit(rollback, "Cancel");
  await page.goto(`${DETAIL}pruned&version=1.0`);
  await page.getByRole("link", { name: "Open the latest version" }).click();
  await selectAction(page, "pruned", "Delete all versions");
  await submit(dialog(page, "Delete pruned?"), "Delete all versions");
  await page.getByRole("heading", { name: "MCP servers", exact: true }).waitFor();
  await page.goto(`${DETAIL}pruned`);
  await page.getByText("MCP server not found").waitFor();
  await close();
});

test("credentials stay hidden until revealed, and an edit keeps them", async () => {
  const localServerConfig = {
    command: "run",
    args: ["--token", "SECRET1", "--api-key=SECRET2", "postgres://app:SECRET3@db/shop", "--verbose"],
    env: { ANY_NAME: "SECRET4" },
  };
  const packages = [{ environmentVariables: [{ name: "X", value: "SECRET5" }] }];
  const tools = (value) => ({
    tools: [tool("login", "", { headers: { type: "string" }, password: { type: "string" } })],
    toolsMeta: { login: { templates: { request: { headers: [{ key: "X-Auth", value }] } } } },
    securitySchemes: [{ id: "basic", defaultCredential: value }],
  });
  const websiteUrl = "https://shop.example/?access_token=SECRET8";
  const specification = { localServerConfig, packages, websiteUrl };
  await releaseMcp(server, "private", "1", { server: specification, tools: tools("SECRET6") });
  await releaseMcp(server, "private", "2", { server: specification, tools: tools("SECRET7"), isFirst: false });
  const { page, close } = await world.enter(`${DETAIL}private`);
  const secrets = async () => {
    const values = await page.locator("textarea").evaluateAll((all) => all.map((it) => it.value));
    return [...new Set(`${await page.content()}${values}`.match(/SECRET\d/g))].toSorted().join(" ");
  };
  for (const [tab, visible, revealed] of [
    ["Connection", "--verbose", "SECRET1 SECRET2 SECRET3 SECRET4"],
    ["Compare", "templates changed", "SECRET6 SECRET7"],
    ["Specification", '"password": {', "SECRET1 SECRET2 SECRET3 SECRET4 SECRET5 SECRET7 SECRET8"],
  ]) {
    await openTab(page, tab);
    await page.getByText(visible).waitFor();
    assert.equal(await secrets(), "");
    await page.getByText("Reveal", { exact: true }).click();
    await page
      .getByText(/SECRET/)
      .first()
      .waitFor();
    assert.equal(await secrets(), revealed);
  }
  await button(page, "Hide").click();
  await button(page, "Edit").click();
  const form = dialog(page, "Edit private");
  await field(form, "Description").fill("Changed");
  assert.equal(await secrets(), "");
  await button(form.getByRole("group", { name: "Tools" }), "Reveal and edit").click();
  assert.equal(await secrets(), "SECRET7");
  await submit(form, "Save");
  const saved = await getMcp(server, "private");
  assert.deepEqual(
    [saved.localServerConfig, saved.packages, saved.toolSpec],
    [localServerConfig, packages, tools("SECRET7")],
  );
  await close();
});

test("users' text stays text, and every tab fits a phone", async () => {
  const markup = `<b id="injected">${"long".repeat(40)}</b>`;
  const inputSchema = {
    $ref: "#/$defs/Node",
    $defs: { Node: { properties: { [markup]: { $ref: "#/$defs/Node" }, odd: 7 } } },
  };
  const parts = (description) => ({
    server: { description: markup, websiteUrl: "ftp://shop.example/", repository: { url: "https://git.example/a" } },
    tools: { tools: [{ name: markup, description, inputSchema }] },
    resources: { resources: [{ name: markup, uri: markup, description: { nested: markup } }] },
  });
  await releaseMcp(server, "markup", "1", parts("plain"));
  await releaseMcp(server, "markup", "2".repeat(64), { ...parts(markup), isFirst: false });
  const options = { viewport: NARROW, colorScheme: "dark", bypassCSP: true };
  const { page, close } = await world.enter(`${DETAIL}markup`, options);
  await page.getByText("ftp://shop.example/").waitFor();
  const links = await page.locator(".page-description a").evaluateAll((all) => all.map((it) => [it.href, it.rel]));
  assert.deepEqual(links, [["https://git.example/a", "noopener noreferrer"]]);
  for (const [tab, ready] of [
    ["Tools", ".parameters"],
    ["Resources", ".wrapping"],
    ["Connection", "text=no start command"],
    ["Versions", "text=Set as latest"],
    ["Compare", "ins"],
    ["Specification", ".snippet"],
  ]) {
    await openTab(page, tab);
    await page.locator(ready).first().waitFor();
    assert.equal(await page.locator("#injected").count(), 0);
    await assertAccessible(page);
  }
  await close();
});
