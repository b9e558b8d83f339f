// Releasing, editing and comparing versions of MCP servers and agents, and the checks of their forms.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { agentCard, direct, getAgent, getMcp, ORDER_TOOLS, releaseAgent, releaseMcp, tool } from "../ai_registry.mjs";
import { NARROW } from "../browser.mjs";
import { assertBlocked, assertError, assertHint } from "../field_errors.mjs";
import { assertAccessible, button, createNamespace, field, submit } from "../management.mjs";
import { startFixture } from "../user_actions.mjs";

let world;
let server;
before(async () => {
  world = await startFixture();
  server = world.server;
});
after(() => world?.end());

const MCP = "/console/mcp-server?name=";
const changedFields = (page) => page.getByRole("region", { name: "Changed fields" });

async function openForm(page, action) {
  await button(page.locator(".page-actions"), action).click();
  return page.getByRole("dialog");
}

test("a change to self-registered endpoints removes the fixed address, and another edit keeps it", async () => {
  await releaseMcp(server, "moved", "1", { server: { protocol: "mcp-sse" }, endpoint: direct(server.ports[0]) });
  const ports = async () => ((await getMcp(server, "moved")).backendEndpoints ?? []).map((it) => it.port);
  const { page, close } = await world.enter(`${MCP}moved&tab=connection`);
  const form = await openForm(page, "Edit");
  await field(form, "Description").fill("Described");
  await submit(form, "Save");
  assert.deepEqual(await ports(), [server.ports[0]]);
  await page.getByText("Described", { exact: true }).waitFor();
  await openForm(page, "Edit");
  await field(form, "Endpoints").selectOption("registered");
  await submit(form, "Save");
  assert.deepEqual(await ports(), []);
  await page.getByText("No live endpoints").waitFor();
  await close();
});

test("a release after a disabled version is enabled, unless the user declines", async () => {
  await releaseMcp(server, "paused", "1", { server: { enabled: false, status: "deprecated" } });
  const { page, close } = await world.enter(`${MCP}paused`);
  for (const [version, isEnabled] of [
    ["2", true],
    ["3", false],
  ]) {
    await page.goto(`${MCP}paused&version=1`);
    const form = await openForm(page, "New version");
    await field(form, "Version").fill(version);
    if (!isEnabled) await field(form, "Enabled").uncheck();
    await submit(form, "Release");
    const released = await getMcp(server, "paused");
    assert.deepEqual([released.version, released.enabled], [version, isEnabled]);
    assert.notEqual(released.status, "deprecated");
  }
  await close();
});

test("a write that can break clients of the latest version stops once, and other writes do not", async () => {
  await releaseMcp(server, "guarded", "1", { tools: { tools: ORDER_TOOLS[0] } });
  const { page, close } = await world.enter(`${MCP}guarded`);
  const release = async (version, tools) => {
    await page.goto(`${MCP}guarded`);
    const form = await openForm(page, "New version");
    await field(form, "Version").fill(version);
    await field(form, "Tools").fill(JSON.stringify({ tools }));
    return form;
  };
  const form = await release("2", ORDER_TOOLS[1]);
  await button(form, "Release").click();
  await form.getByText("The changes to cancel_order and search_orders can break clients of version 1.").waitFor();
  assert.equal((await getMcp(server, "guarded")).allVersions.length, 1);
  await submit(form, "Release");
  await submit(await release("3", [...ORDER_TOOLS[1], tool("added", "")]), "Release");
  await field(await release("4", []), "Make this the latest version").uncheck();
  await submit(form, "Release");

  await page.goto(`${MCP}guarded`);
  await field(await openForm(page, "Edit"), "Tools").fill(JSON.stringify({ tools: ORDER_TOOLS[1] }));
  await button(form, "Save").click();
  await form.getByText("The changes to added can break clients of version 3.").waitFor();
  await close();
});

test("MCP versions are compared in all fields, and credentials stay hidden", async () => {
  const release = (version, protocol, exportPath, port, uri, apiKey) =>
    releaseMcp(server, "rewired", version, {
      isFirst: version === "1",
      server: { protocol, apiKey, remoteServerConfig: { exportPath } },
      resources: { resources: [{ name: "docs", uri }] },
      endpoint: direct(port),
    });
  const [first, second] = server.ports;
  await release("1", "mcp-sse", "/sse", first, "docs://old", "SECRET1");
  await release("2", "mcp-streamable", "/mcp", second, "docs://new", "SECRET2");
  await release("3", "mcp-streamable", "/mcp", second, "docs://new", "SECRET2");
  const options = { viewport: NARROW, bypassCSP: true };
  const { page, close } = await world.enter(`${MCP}rewired&tab=compare&from=1&to=2`, options);
  for (const name of [
    /^protocol "mcp-sse" "mcp-streamable"/,
    /exportPath "\/sse" "\/mcp"/,
    new RegExp(`fixedAddresses .*:${first}.*:${second}`),
    /resources\[0]\.uri "docs:\/\/old" "docs:\/\/new"/,
  ]) {
    await changedFields(page).getByRole("row", { name }).waitFor();
  }
  assert.doesNotMatch(await page.content(), /SECRET/);
  await page.getByText("Reveal", { exact: true }).click();
  await page.getByText("SECRET2").waitFor();
  await assertAccessible(page);
  await page.goto(`${MCP}rewired&tab=compare&from=2&to=3`);
  await page.getByText("No differences").waitFor();
  await close();
});

test("agent versions are compared in all fields", async () => {
  const card = (version, tags, more) => agentCard("compared", version, { skills: [{ id: "plan", tags }], ...more });
  await releaseAgent(server, card("1", ["a"]));
  const more = { isFirst: false, registrationType: "SERVICE" };
  for (const version of ["2", "3"]) await releaseAgent(server, card(version, ["b"], { vendor: "x" }), more);
  const { page, close } = await world.enter("/console/agent?name=compared&tab=versions");
  await page.getByRole("row", { name: /^2/ }).getByRole("link", { name: "Compare" }).click();
  await changedFields(page).waitFor();
  const paths = await changedFields(page).locator("td:first-child").allInnerTexts();
  assert.deepEqual(paths.toSorted(), ["registrationType", "skills[0].tags", "vendor"]);
  await field(page, "From").selectOption("3");
  await page.getByText("No differences").waitFor();
  await close();
});

test("the overview and the namespaces count the configurations that the list shows", async () => {
  await createNamespace(server, "counted");
  await server.publish("app.txt", "a", { namespaceId: "counted" });
  await server.publish("own.txt", "a", { namespaceId: "counted", groupName: "agent" });
  await releaseMcp(server, "one", "1", { namespaceId: "counted", tools: { tools: [] } });
  await releaseAgent(server, agentCard("two", "1"), { namespaceId: "counted" });
  const { page, close } = await world.enter("/console/");
  await page.getByRole("row", { name: "counted 2 0" }).waitFor();
  assert.match(await page.locator(".stats").innerText(), /Configurations\s+2\s/);
  await page.goto("/console/namespaces");
  await page.getByRole("row", { name: /^counted counted 2 / }).waitFor();
  await close();
});

test("the MCP form accepts whole responses, and explains mistakes at their fields", async () => {
  await server.request("POST", "/nacos/v1/ns/instance", { serviceName: "orders", ip: "127.0.0.1", port: 80 });
  const { page, close } = await world.enter("/console/mcp-servers");
  const form = await openForm(page, "Create MCP server");
  await field(form, "Name").fill("pasted");
  await field(form, "Endpoints").selectOption("service");
  await field(form, "Service name").fill("ordres");
  await assertHint(form, "Service name", /has not registered yet/);
  await assertBlocked(form, "Create", [
    ["Tools", JSON.stringify({ tools: [tool("a", ""), tool("a", "")] }), /Two tools are named a/],
    ["Tools", JSON.stringify(tool("a", "")), /Missing or invalid: tools/],
    ["Resources", '{"uri": "a://b"}', /Missing or invalid: resources/],
    ["Version", "latest", /is reserved/],
    ["Path", "mcp", /Start with \//],
    ["Service name", "a b", /no spaces/],
    ["Group", "a/b", /letters, digits/],
  ]);
  await field(form, "Other fields").fill('{"websiteUrl": 1}');
  await button(form, "Create").click();
  await assertError(form, "Other fields", /^Missing or invalid: websiteUrl$/);
  await field(form, "Other fields").fill("");
  const response = (result) => JSON.stringify({ jsonrpc: "2.0", id: 1, result });
  const resources = [{ name: "docs", uri: "docs://a" }];
  await field(form, "Tools").fill(response({ tools: ORDER_TOOLS[0] }));
  await field(form, "Resources").fill(response({ resources }));
  await submit(form, "Create");
  const { toolSpec, resourceSpec } = await getMcp(server, "pasted");
  assert.deepEqual([toolSpec.tools, resourceSpec.resources], [ORDER_TOOLS[0], resources]);

  await openForm(page, "New version");
  await assertHint(form, "Service name", /has not registered yet/);
  const lookup = page.waitForResponse(/v1\/services\?.*name=orders/);
  await field(form, "Service name").fill("orders");
  await (await lookup).finished();
  await field(form, "Version").fill("2");
  assert.equal(await form.getByText("has not registered yet").count(), 0);
  await close();
});

test("the agent form names what is missing, and explains mistakes in Chinese", async () => {
  const { page, close } = await world.enter("/console/agents");
  await button(page.locator(".top-bar"), "中文").click();
  const form = await openForm(page, "创建 Agent");
  await field(form, "名称").fill("checked");
  await field(form, "URL").fill("https://agents.example/a2a");
  await form.getByText("还需填写：版本").waitFor();
  await field(form, "版本").fill("1");
  await assertBlocked(form, "创建", [
    ["URL", "127.0.0.1 30100 not a url", /请输入完整的 URL/],
    ["URL", "agents.example:50051", /请输入完整的 URL/],
  ]);
  await field(form, "传输协议").selectOption("GRPC");
  await field(form, "URL").fill("agents.example:50051");
  const card = await field(form, "Agent Card").inputValue();
  await field(form, "Agent Card").fill(JSON.stringify({ ...JSON.parse(card), iconUrl: 1 }));
  await button(form, "创建").click();
  await assertError(form, "Agent Card", /^缺失或无效：iconUrl$/);
  await field(form, "Agent Card").fill(card);
  await submit(form, "创建");
  await close();
});

test("stored values that the forms would reject do not block a new version", async () => {
  await releaseAgent(server, agentCard("legacy", "1", { url: "not a url" }));
  await releaseMcp(server, "legacy", "1", { tools: { tools: [tool("a", "one"), tool("a", "two")] } });
  const { page, close } = await world.enter("/console/");
  for (const path of ["/console/agent?name=legacy", `${MCP}legacy`]) {
    await page.goto(path);
    const form = await openForm(page, "New version");
    await field(form, "Version").fill("2");
    await submit(form, "Release");
  }
  assert.deepEqual([(await getAgent(server, "legacy")).version, (await getMcp(server, "legacy")).version], ["2", "2"]);
  await close();
});
