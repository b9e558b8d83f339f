// The forms of rollouts, policies and freezes explain an error at its field, in both languages.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { configUrl, reviewEdit } from "../config_pages.mjs";
import { assertAccessible, button, createNamespace, field, postJson } from "../management.mjs";
import { until } from "../server.mjs";
import { startFixture } from "../user_actions.mjs";

let world;
let server;
before(async () => {
  world = await startFixture();
  server = world.server;
});
after(() => world?.end());

async function prepare(namespaceId, policy) {
  await createNamespace(server, namespaceId);
  await server.publish("app.txt", "old", { namespaceId, type: "text" });
  await server.publish("policy.json", JSON.stringify(policy), { namespaceId, groupName: "QUORATE" });
}

/** Waits until an input is marked as invalid, with a description that matches. */
function assertError(input, expected) {
  const description = (it) =>
    it.ariaInvalid === "true" && document.getElementById(it.getAttribute("aria-describedby"))?.textContent;
  return until(`the error ${expected}`, async () => expected.test(await input.evaluate(description)), 10_000);
}

async function enterInChinese(place) {
  const opened = await world.enter(place);
  await button(opened.page.locator(".top-bar"), "中文").click();
  return opened;
}

const method = (form, name) => form.getByRole("radio", { name: new RegExp(`^${name}`) });

test("the publish dialog explains a rejected step, health path and start time at their fields", async () => {
  const day = (offset) => new Date(Date.now() + offset * 86_400_000).toISOString().slice(0, 16);
  const gates = [{ type: "http", endpoint: "missing" }];
  const freezes = [{ from: `${day(10)}:00Z`, until: `${day(20)}:00Z` }];
  await prepare("steps", { rules: [{ freeze: true }], strategies: { gated: { gates } }, freezes });
  const { page, close } = await world.enter(configUrl("app.txt", "&ns=steps"), { bypassCSP: true });
  const form = await reviewEdit(page, "app.txt", "new");
  const reject = async (action, input, value, expected) => {
    await input.fill(value);
    await button(form, action).click();
    await assertError(input, expected);
    assert.doesNotMatch(await form.innerText(), /Invalid request/);
  };
  await method(form, "Scheduled").check();
  for (const offset of [15, 400]) await reject("Schedule", field(form, "Publish at"), day(offset), /within a year/);

  await method(form, "Staged").check();
  await field(form, "Strategy").selectOption("gated");
  await button(form, "Start rollout").click();
  await form.getByText("names an endpoint that this namespace does not have").waitFor();
  await field(form, "Strategy").selectOption({ label: "Custom steps" });
  const bake = field(form, "Bake time").last();
  for (const value of ["5s", ""]) await reject("Start rollout", bake, value, /from 30s to 24h/);
  await assertAccessible(page);
  await bake.fill("1h30m");
  assert.equal(await form.locator("[aria-invalid=true]").count(), 0);
  await button(form, "Add step").click();
  const percent = field(form, "Percent of clients");
  await assertError(percent, /An integer from 1/);
  await reject("Start rollout", percent, "150", /Only the last step has 100/);
  await percent.fill("50");
  const path = form.getByLabel("Health path");
  await reject("Start rollout", path, "/../health", /A URL path/);
  await path.fill("");
  await button(form, "Start rollout").click();
  await page.getByRole("region", { name: "Steps" }).getByText("50% of clients").waitFor();
  await close();
});

test("the policy editor explains a rule, a step and a gate at their fields in Chinese", async () => {
  await prepare("editor", { rules: [{ group: "*" }] });
  const { page, close } = await enterInChinese("/console/policy?ns=editor");
  await button(page, "编辑发布策略").click();
  const rule = page.getByRole("row", { name: "规则 1" });
  await field(rule, "审批").fill("11");
  await assertError(field(rule, "审批"), /0 到 10/);
  await field(rule, "审批").fill("0");
  await field(rule, "Data ID").fill("a.txt, b.txt");
  await assertError(field(rule, "Data ID"), /只能包含/);

  await button(page, "添加分批方案").click();
  const form = page.getByRole("dialog");
  await field(form, "名称").fill("slow");
  const reject = async (input, value, expected, valid) => {
    await input.fill(value);
    await button(form, "应用").click();
    await assertError(input, expected);
    await input.fill(valid);
  };
  await reject(field(form, "观察时间").first(), "1h30m", /只有一个单位/, "90m");
  await reject(field(form, "客户端百分比"), "100", /仅最后一批为 100/, "25");
  await button(form, "添加门禁").click();
  await reject(field(form, "端口（可选）"), "70000", /1 到 65535/, "8081");
  await button(form, "应用").click();
  await form.waitFor({ state: "detached" });

  // The editor and the review both warn about a rule without effect.
  await field(rule, "Data ID").fill("typo.txt");
  await field(rule, "封网生效").check();
  await page.getByText("规则 1 未匹配任何现有配置").waitFor();
  await page.locator(".page-header .button.primary").click();
  await form.getByText("规则 1 未匹配任何现有配置").waitFor();
  await close();
});

test("the freeze form rejects an empty week and an offset beyond 14 hours, and accepts a pasted tab", async () => {
  await prepare("weekly", { rules: [{ freeze: true }] });
  const { page, close } = await world.enter("/console/policy?ns=weekly");
  await button(page, "Freeze…").click();
  const form = page.getByRole("dialog");
  await field(form, "From (default: now)").fill("0027-01-01T00:00");
  await assertError(field(form, "From (default: now)"), /Enter a time/);
  await field(form, "Repeat").selectOption("weekly");
  await field(form, "Start day").selectOption("Sun");
  await field(form, "Start time").fill("24:00");
  await field(form, "End time").fill("00:00");
  await assertError(field(form, "End time"), /must differ/);
  await field(form, "End time").fill("00:01");
  await field(form, "UTC offset").fill("+14:30");
  await assertError(field(form, "UTC offset"), /such as \+08:00/);
  await field(form, "UTC offset").fill("+14:00");
  await field(form, "Reason (optional)").fill("weekly\treport");
  await button(form, "Freeze").click();
  await page.getByRole("region", { name: "Freezes" }).getByText("weekly report").waitFor();
  await close();
});

test("a freeze that would block nothing cannot be added, and one that has ended cannot be ended", async () => {
  await prepare("open", { rules: [{ group: "*" }] });
  const { page, close } = await enterInChinese("/console/policy?ns=open");
  const form = page.getByRole("dialog");
  await button(page, "封网…").click();
  await form.getByText("没有规则启用封网").waitFor();
  assert.ok(await button(form, "封网").isDisabled());

  await prepare("thawed", { rules: [{ freeze: true }] });
  await postJson(server, "/quorate/v1/freezes", { namespace: "thawed", durationMs: 3_600_000 });
  await page.goto("/console/policy?ns=thawed");
  await button(page, "解除封网").click();
  await postJson(server, "/quorate/v1/freezes/end", { namespace: "thawed" });
  await button(form, "解除封网").click();
  await form.getByText("封网已结束。").waitFor();
  await close();
});

test("the problem of a group without a rule is translated, and links to the policy", async () => {
  await prepare("gap", { rules: [{ group: "pay", approvals: 1 }] });
  const { page, close } = await enterInChinese("/console/");
  await page.getByText("其配置无需审批即可变更。").waitFor();
  await page.getByRole("link", { name: "发布策略没有适用于分组 gap/DEFAULT_GROUP 的规则" }).click();
  await page.getByRole("heading", { name: "gap 的发布策略" }).waitFor();
  await close();
});
