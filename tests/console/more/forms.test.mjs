// The forms for JSON documents and lists. They keep the fields that they do not show.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { agentCard, direct, getAgent, getMcp, releaseAgent, releaseMcp } from "../ai_registry.mjs";
import {
  assertAccessible,
  button,
  createNamespace,
  dialog,
  field,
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

const AXE = { bypassCSP: true };
const rulesOf = (namespaceId) => ({ namespaceId, groupName: "QUORATE", type: "json" });
const stored = async (namespace, id) => JSON.parse((await world.live(id, rulesOf(namespace))).content);

test("the masking switch enables masking, edits its patterns and obeys the policy", async () => {
  await createNamespace(server, "vault");
  const { page, close } = await world.enter("/console/namespaces", AXE);
  const toggle = (checked) => page.getByRole("switch", { name: "Secret masking of vault", checked });
  const form = dialog(page, "Secret masking of vault");
  await toggle(false).click();
  await field(form, "Also mask these keys").pressSequentially("license\n*.user");
  await assertAccessible(page);
  await submit(form, "Save");
  await toggle(true).waitFor();
  await assertAccessible(page);
  await selectAction(page, "vault", "Secret masking…");
  await field(form, "Hide these configurations entirely").fill("*/*.pem");
  await submit(form, "Save");
  await server.publish("policy.json", '{"rules": [{"approvals": 1}]}', rulesOf("vault"));
  await toggle(true).click();
  await submit(form, "Request approval");
  await page.getByText("You cannot approve your own change.").waitFor();
  assert.deepEqual(await stored("vault", "secrets.json"), { keys: ["license", "*.user"], configs: ["*/*.pem"] });
  await close();
});

test("strategies, gates and weekly freezes are edited without JSON", async () => {
  await createNamespace(server, "staged");
  const steps = [
    { addresses: ["::1"], bake: "90s", manual: true },
    { percent: 100, bake: "1h" },
  ];
  const careful = { steps, gates: [{ type: "clients", enabled: false }], onUnknown: "rollback" };
  const sale = { from: "2099-01-01T00:00:30+08:00", until: "2099-01-02T00:00:30+08:00" };
  const policy = { rules: [{ freeze: true }], strategies: { careful }, freezes: [sale] };
  await server.publish("policy.json", JSON.stringify(policy), rulesOf("staged"));
  const { page, close } = await world.enter("/console/policy?ns=staged", AXE);
  await button(page, "Edit policy").click();
  const form = page.getByRole("dialog");
  const edit = (hasText) => button(page.getByRole("listitem").filter({ hasText }), "Edit").click();

  await edit("careful");
  await button(form, "Add gate").click();
  await field(form, "Type").last().selectOption("prometheus");
  await field(form, "Endpoint").fill("metrics");
  await field(form, "Query").fill("errors");
  await button(form, "Apply").click();
  await form.locator(".field .error").getByText("Set at least one bound.").waitFor();
  await field(form, "Maximum").pressSequentially("0.05");
  await assertAccessible(page);
  await submit(form, "Apply");
  await button(page, "Add strategy").click();
  await field(form, "Name").fill("copy");
  await submit(form, "Apply");

  await edit("2099");
  await field(form, "Reason (optional)").fill("sale");
  await submit(form, "Apply");
  await button(page, "Add freeze").click();
  await field(form, "Repeat").selectOption("weekly");
  await field(form, "Start day").selectOption("Sat");
  await field(form, "UTC offset").fill("+08:00");
  await assertAccessible(page);
  await submit(form, "Apply");
  await assertAccessible(page);
  await button(page, "Review and publish").click();
  await submit(form, "Publish");

  const saved = await stored("staged", "policy.json");
  const gate = { type: "prometheus", endpoint: "metrics", query: "errors", max: 0.05 };
  assert.deepEqual(saved.strategies.careful, { ...careful, gates: [...careful.gates, gate] });
  assert.deepEqual(saved.freezes, [
    { ...sale, reason: "sale" },
    { weekly: "Sat 18:00-Mon 08:00", utcOffset: "+08:00" },
  ]);
  const { strategies } = await sendJson(server, "GET", "/quorate/v1/policy?namespace=staged");
  assert.deepEqual(strategies.copy, strategies.standard);
  await close();
});

test("the agent form keeps the other fields of a card", async () => {
  const skill = { id: "plan", name: "Plan", description: "Books hotels", tags: ["a"], inputModes: ["image/png"] };
  const more = { skills: [skill], vendor: "kept", capabilities: { stateTransitionHistory: true } };
  await releaseAgent(server, agentCard("planner", "1", more));
  const { page, close } = await world.enter("/console/agent?name=planner", AXE);
  await button(page, "New version").click();
  const form = page.getByRole("dialog");
  await field(form, "Version").fill("2");
  await field(form, "URL").fill("https://new.example/a2a");
  await field(form, "Streaming").check();
  await field(form, "Tags").fill("a\nb");
  await assertAccessible(page);
  await submit(form, "Release");
  const { url, vendor, skills, capabilities } = await getAgent(server, "planner");
  assert.deepEqual(
    [url, vendor, skills[0].tags, skills[0].inputModes],
    ["https://new.example/a2a", "kept", ["a", "b"], ["image/png"]],
  );
  assert.ok(capabilities.streaming && capabilities.stateTransitionHistory);
  await close();
});

test("a fixed MCP address is not checked, and a new version copies it", async () => {
  await releaseMcp(server, "fixed", "1", { server: { protocol: "mcp-sse" }, endpoint: direct(server.ports[0]) });
  const { page, close } = await world.enter("/console/mcp-server?name=fixed&tab=connection", AXE);
  await page
    .getByRole("row", { name: `:${server.ports[0]}` })
    .getByText("Not checked")
    .waitFor();
  await assertAccessible(page);
  await button(page, "New version").click();
  await field(page.getByRole("dialog"), "Version").fill("2");
  await submit(page.getByRole("dialog"), "Release");
  const { version, backendEndpoints } = await getMcp(server, "fixed");
  assert.deepEqual([version, backendEndpoints[0].port], ["2", server.ports[0]]);
  await page.getByRole("link", { name: "Services" }).click();
  await page.getByRole("row", { name: "fixed::2" }).getByText("Not checked").waitFor();
  await close();
});

test("the webhook form offers the server's event types, and keeps a pattern", async () => {
  const url = `http://127.0.0.1:${server.ports[0]}/`;
  await sendJson(server, "PUT", "/quorate/v1/endpoints/receiver", { url, namespaces: "*" });
  const save = (types) => sendJson(server, "PUT", "/quorate/v1/webhooks/hook", { endpoint: "receiver", types });
  await save(["rollout.*"]);
  const rejection = await save(["unknown"]).catch(String);
  const { page, close } = await world.enter("/console/integrations", AXE);
  await selectAction(page, "hook", "Edit");
  const form = dialog(page, "Edit webhook");
  await field(form, "service.down").check();
  const offered = await form.locator(".check").allInnerTexts();
  assert.deepEqual(offered.toSorted(), [...rejection.match(/\w+\.\w+/g), "rollout.*"].toSorted());
  await assertAccessible(page);
  await submit(form, "Save");
  assert.deepEqual((await sendJson(server, "GET", "/quorate/v1/webhooks/hook")).types, ["service.down", "rollout.*"]);
  await close();
});

test("a strategy without steps is edited with the standard ones", async () => {
  await createNamespace(server, "brief");
  await server.publish("policy.json", JSON.stringify({ strategies: { strict: { onUnknown: "rollback" } } }), rulesOf("brief"));
  const { page, close } = await world.enter("/console/policy?ns=brief");
  await button(page, "Edit policy").click();
  await button(page.getByRole("listitem").filter({ hasText: "strict" }), "Edit").click();
  await page.getByRole("group", { name: "Step 3" }).waitFor();
  await submit(page.getByRole("dialog"), "Apply");
  await close();
});
