// What the console offers after a rollback.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, test } from "node:test";

import { listen } from "../client.mjs";
import { configUrl, reviewEdit } from "../config_pages.mjs";
import { assertAccessible, button, dialog, field, postJson, submit } from "../management.mjs";
import { review, startFixture } from "../user_actions.mjs";

const [GOOD, BAD] = ["max: 10\n", "max: ten\n"];
const POLLED = { timeout: 60_000 };
const confirmation = (page) => dialog(page, "Redeliver the restored content?");
const change = (dataId, content, type) => [{ publish: { group: "DEFAULT_GROUP", dataId, content, type } }];

let world;
before(async () => {
  world = await startFixture(1, ["--rollout-check-interval", "250ms"]);
});
after(() => world?.end());

async function withClient(t, id, type, ip) {
  await world.server.publish(id, GOOD, { type });
  const client = await listen(world.server, id, ip);
  t.after(() => client.stop());
  return client;
}

test("a rollback restores the exact content, and then offers to redeliver it", async (t) => {
  const client = await withClient(t, "shop.yml", "yaml", "10.5.0.1");
  const { page, close } = await world.enter(configUrl("shop.yml"), { bypassCSP: true });
  await submit(await reviewEdit(page, "shop.yml", BAD), "Publish");
  await client.has(BAD);
  assert.equal(await button(page, "Redeliver").count(), 0);
  await button(page, "Undo").click();
  await submit(review(page), "Roll back");
  await client.has(GOOD);
  await button(page, "Redeliver").click();
  await assertAccessible(page);
  await submit(confirmation(page), "Redeliver");
  await client.has(`${GOOD}\n`);
  await button(page, "Redeliver").waitFor({ state: "detached" });
  await close();
});

test("undoing a change of plain text lists the clients to restart instead", async (t) => {
  const client = await withClient(t, "token.txt", "text", "10.5.0.2");
  const { revision } = await postJson(world.server, "/quorate/v1/changes", {
    changes: change("token.txt", BAD, "text"),
  });
  await client.has(BAD);
  const { page, close } = await world.enter(`/console/changes?undo=${revision}`);
  await submit(page.getByRole("dialog"), "Roll back");
  await page.getByRole("note").filter({ hasText: "may need a restart" }).getByText("10.5.0.2").waitFor();
  assert.equal(await button(page, "Redeliver").count(), 0);
  await close();
});

test("a client that stays unhealthy is reported, and a reviewer sees that the content was rolled back", async (t) => {
  const { server } = world;
  const client = await withClient(t, "pool.yml", "yaml", "127.0.0.1");
  // Like the Java SDK after a failed refresh, the application ignores the content that it had before.
  let applied = GOOD;
  const application = createServer((_, response) => {
    if (client.content() !== GOOD) applied = client.content();
    response.writeHead(applied === BAD ? 503 : 200).end();
  }).listen(0, "127.0.0.1");
  t.after(() => application.close());
  await once(application, "listening");
  const metadata = JSON.stringify({
    "preserved.heart.beat.timeout": "600000",
    "preserved.ip.delete.timeout": "600000",
  });
  const instance = { serviceName: "pool", ip: "127.0.0.1", port: application.address().port, metadata };
  await server.request("POST", "/nacos/v1/ns/instance", instance);
  const changes = change("pool.yml", BAD, "yaml");
  const strategy = { gates: [{ type: "probe", path: "/health" }] };
  const { id } = await postJson(server, "/quorate/v1/rollouts", { changes, strategy });
  const { page, close } = await world.enter("/console/");
  await page.getByRole("link", { name: "was rolled back, but clients have not recovered" }).click(POLLED);
  await page.getByRole("alert").filter({ hasText: "still fail the probe" }).getByText("127.0.0.1").waitFor();
  const failures = page.getByText(/This is failure \d/).filter({ visible: true });
  assert.equal(await failures.count(), 1);
  await button(page, "中文").click();
  await page.getByRole("alert").getByText("端点或实例状态异常").waitFor();
  assert.equal(await failures.count(), 0);
  await page.getByRole("alert").getByText("详情（英文）").click();
  assert.equal(await failures.count(), 1);
  await button(page, "EN").click();

  await server.publish("policy.json", JSON.stringify({ rules: [{ approvals: 1 }] }), { groupName: "QUORATE" });
  const again = await postJson(server, "/quorate/v1/rollouts", { changes });
  await page.goto(`/console/rollout?rollout=${again.id}`);
  await page.getByRole("link", { name: `Rollout ${id} had the same content and was rolled back.` }).click();
  await button(page, "Redeliver").click();
  await field(confirmation(page), "Reason for the emergency").fill("The pool is down");
  await submit(confirmation(page), "Publish as emergency");
  await page.getByText("pass the probe again").waitFor(POLLED);
  await close();
});
