// The overview's list of problems.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { accessibilityViolations, NARROW } from "../browser.mjs";
import { startFixture } from "../user_actions.mjs";

/** Longer than two polls. */
const POLLED = { timeout: 30_000 };

let world;
before(async () => (world = await startFixture(1, ["--rollout-check-interval", "100ms"])));
after(() => world?.end());

const problems = (page, name = "Problems") => page.getByRole("region", { name });

test("the overview stops reporting no problems when it cannot refresh the list", async () => {
  const { page, close } = await world.enter("/console/");
  await problems(page).getByText("No problems found.").waitFor();
  await page.route("**/v1/problems*", (route) => route.abort());
  await problems(page).getByText("The list could not be refreshed.").waitFor(POLLED);
  assert.equal(await page.getByText("No problems found.").count(), 0);
  await close();
});

test("a stalled rollout and a service that is down are listed in both languages, and the nodes stay healthy", async () => {
  const { server } = world;
  const instance = { serviceName: "ledger", ip: "127.0.0.1", port: server.ports[0], ephemeral: "false" };
  await server.request("POST", "/nacos/v3/admin/ns/instance", { ...instance, weight: "0" });
  await server.request("GET", "/nacos/v1/ns/instance/list", { serviceName: "ledger" });
  await server.publish("app.txt", "v1");
  const changes = [{ publish: { group: "DEFAULT_GROUP", dataId: "app.txt", content: "v2" } }];
  const created = await fetch(`${server.address}/quorate/v1/rollouts`, {
    method: "POST",
    headers: { Authorization: `Bearer ${await server.logIn()}`, "Content-Type": "application/json" },
    body: JSON.stringify({ changes, strategy: { steps: [{ labels: "zone=a", bake: "1h" }, { percent: 100, bake: "1h" }] } }),
  });
  assert.equal(created.status, 201, await created.text());

  const english = await world.enter("/console/", { bypassCSP: true });
  const rollout = problems(english.page).getByRole("link", { name: "Rollout 1 of public/app.txt is paused" });
  await rollout.waitFor(POLLED);
  await english.page.waitForResponse(async (it) => it.url().endsWith("/status") && /rollout_stalled/.test(await it.text()));
  assert.deepEqual(await accessibilityViolations(english.page), []);
  assert.equal(await english.page.getByText("Needs attention", { exact: true }).count(), 0);
  await rollout.click();
  await english.page.getByRole("button", { name: "Resume" }).waitFor();
  await english.close();

  const { page, close } = await world.enter("/console/", { viewport: NARROW });
  await page.locator(".top-bar").getByRole("button", { name: "中文" }).click();
  await problems(page, "待处理问题").getByText("下一步：将权重设为大于 0。").waitFor(POLLED);
  assert.equal(await page.locator(".page").evaluate((it) => it.scrollWidth - it.clientWidth), 0);
  await page.getByRole("link", { name: "服务 public/DEFAULT_GROUP/ledger 不可用" }).click();
  await page.getByRole("heading", { name: "ledger" }).waitFor();
  await close();
});
