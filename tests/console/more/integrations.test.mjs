// Endpoints and webhooks.

import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { after, before, test } from "node:test";

import {
  assertAccessible,
  button,
  createUser,
  dialog,
  enterAs,
  field,
  selectAction,
  submit,
  waitForVoters,
} from "../management.mjs";
import { until } from "../server.mjs";
import { startFixture } from "../user_actions.mjs";

const received = [];
let status = 200;
const receiver = createServer(async (request, response) => {
  received.push({ url: request.url, headers: request.headers, body: await text(request) });
  response.writeHead(status).end('{"errcode":0}');
});

let world;
before(async () => {
  await once(receiver.listen(0, "127.0.0.1"), "listening");
  world = await startFixture(3);
  await waitForVoters(world.server);
});
after(async () => {
  await world?.end();
  receiver.close();
});

function isSigned({ headers, body }, secret) {
  const hmac = createHmac("sha256", Buffer.from(secret.replace("whsec_", ""), "base64"));
  const signature = hmac.update(`${headers["webhook-id"]}.${headers["webhook-timestamp"]}.${body}`).digest("base64");
  return headers["webhook-signature"].split(" ").includes(`v1,${signature}`);
}

test("a webhook is created, tested, shows its lag and last error, and is resumed and deleted", async () => {
  const { page, close } = await world.enter("/console/integrations", { bypassCSP: true });
  await button(page, "Add endpoint").click();
  const endpoint = dialog(page, "Add endpoint");
  await field(endpoint, "Name").fill("receiver");
  await field(endpoint, "URL").fill(`http://127.0.0.1:${receiver.address().port}/events`);
  await field(endpoint, "Namespaces").fill("public");
  await field(endpoint, "Authorization header (optional)").fill("Bearer receiver-token");
  await assertAccessible(page);
  await submit(endpoint, "Save");
  // Editing keeps the stored header.
  await button(page.getByRole("region", { name: "Endpoints" }), "Edit").click();
  await field(dialog(page, "Edit endpoint"), "Namespaces").fill("*");
  await submit(dialog(page, "Edit endpoint"), "Save");

  await button(page, "Add webhook").click();
  await field(dialog(page, "Add webhook"), "Name").fill("deploys");
  await button(dialog(page, "Add webhook"), "Save").click();
  const shown = dialog(page, "Signing secret of deploys");
  const secret = await shown.locator("pre").innerText();
  await shown.locator("footer button").click();
  const row = page.getByRole("row", { name: "deploys" });
  await button(row, "Test").click();
  await page.getByText("Delivered a test event to deploys.").waitFor();
  assert.ok(isSigned(received[0], secret));
  assert.equal(received[0].headers.authorization, "Bearer receiver-token");

  status = 503;
  await world.server.publish("watched.txt", "one");
  await row.getByText("Failing").waitFor({ timeout: 20_000 });
  await row.getByText("503").waitFor();
  await row.getByRole("cell", { name: /^\d+s$/ }).waitFor();
  await assertAccessible(page);
  status = 410;
  await row.getByText("Disabled by the receiver").waitFor({ timeout: 45_000 });
  status = 200;
  received.length = 0;
  await button(row, "Resume").click();
  await until("the delivery", async () => received.some((it) => it.body.includes("watched.txt")));
  await row.getByText("Active").waitFor();

  await createUser(world.server, "observer", { "cluster/integrations": "r" });
  const observer = await enterAs(world, "observer", "/console/integrations");
  await observer.page.getByRole("row", { name: "deploys" }).waitFor();
  assert.equal(await observer.page.getByRole("main").getByRole("button").count(), 0);
  await observer.close();

  await button(page, "Actions for receiver").click();
  assert.ok(await button(page, "Delete").isDisabled());
  await page.keyboard.press("Escape");
  await selectAction(page, "deploys", "Delete");
  await submit(dialog(page, "Delete webhook deploys?"), "Delete");
  await page.getByText("No webhooks.").waitFor();
  await selectAction(page, "receiver", "Delete");
  await submit(dialog(page, "Delete endpoint receiver?"), "Delete");
  await page.getByText("No endpoints.").waitFor();
  await close();
});

test("a chat webhook keeps its token, headers and secret when its forms are saved again", async () => {
  const { page, close } = await world.enter("/console/integrations", { bypassCSP: true });
  await button(page, "Add endpoint").click();
  const endpoint = dialog(page, "Add endpoint");
  await field(endpoint, "Name").fill("bot");
  await field(endpoint, "URL").fill(`http://127.0.0.1:${receiver.address().port}/send?access_token=private`);
  await field(endpoint, "Namespaces").fill("*");
  await field(endpoint, "Extra headers (optional)").fill("X-Scope-OrgID: prod");
  await submit(endpoint, "Save");
  await page.getByText("access_token=***").waitFor();
  await button(page.getByRole("region", { name: "Endpoints" }), "Edit").click();
  await submit(dialog(page, "Edit endpoint"), "Save");

  await button(page, "Add webhook").click();
  const webhook = dialog(page, "Add webhook");
  await field(webhook, "Name").fill("on-call");
  await field(webhook, "Format").selectOption("dingtalk");
  await field(webhook, "Signing secret of the bot (optional)").fill("SECdemo");
  await assertAccessible(page);
  await submit(webhook, "Save");
  const row = page.getByRole("row", { name: "on-call" });
  await row.getByText("rollout.paused").waitFor();
  await selectAction(page, "on-call", "Edit");
  await submit(dialog(page, "Edit webhook"), "Save");
  await button(row, "Test").click();
  await page.getByText("Delivered a test event to on-call.").waitFor();
  assert.match(received.at(-1).url, /^\/send\?access_token=private&timestamp=\d+&sign=/);
  assert.equal(received.at(-1).headers["x-scope-orgid"], "prod");
  await close();
});
