// The audit log, lock and backup pages, against three nodes.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";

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
  submit,
} from "../management.mjs";
import { startFixture } from "../user_actions.mjs";
import { BINARY, PASSWORD, until } from "../server.mjs";

/** The size of the console's range requests. */
const RANGE_BYTES = 4 << 20;

let world;
let server;
before(async () => {
  world = await startFixture(3);
  server = world.server;
});
after(() => world?.end());

const quorate = async (...args) => JSON.parse((await promisify(execFile)(BINARY, [...args, "-o", "json"])).stdout);
const acquire = (name, owner) => postJson(server, "/quorate/v1/locks/acquire", { name, owner, ttlMs: 600_000 });
const column = (page, number) => page.locator(`tbody td:nth-child(${number})`).allInnerTexts();

test("the audit log pages through every matching record exactly once", async () => {
  await server.fill("public", 120);
  const { page, close } = await world.enter("/console/audit");
  await field(page, "Resource").fill("config/item-");
  await field(page, "Action").fill("publish");
  await page.waitForURL(/action=publish/);
  const resources = [];
  for (const [index, size] of [50, 50, 20].entries()) {
    if (index > 0) await button(page, "Older").click();
    const shown = await until(`page ${index + 1}`, async () => {
      const cells = await column(page, 4);
      return (
        cells.length === size && !resources.includes(cells[0]) && cells.every((it) => it.includes("item-")) && cells
      );
    });
    resources.push(...shown);
  }
  assert.equal(new Set(resources).size, 120);
  assert.ok(await button(page, "Older").isDisabled());
  await button(page, "Newer").click();
  await page.getByText(resources[50]).waitFor();
  await close();
});

test("the audit log finds a user's change behind 3,000 others, and names a request by its action", async () => {
  await createUser(server, "early", { "public:*:*": "rw" });
  const headers = { username: "early", password: PASSWORD };
  const publish = (dataId) =>
    fetch(`${server.address}/nacos/v1/cs/configs?group=G&dataId=${dataId}&content=x`, { method: "POST", headers });
  await until("the first publish", async () => (await publish("first")).ok);
  await server.fill("flood", 3000);
  await publish("last");
  await server.request("POST", "/nacos/v1/cs/capacity", { tenant: "flood", quota: 5000 });
  const { page, close } = await world.enter("/console/audit?user=early&action=publish");
  const both = "public:G:config/last,public:G:config/first";
  await until("both publishes", async () => String(await column(page, 4)) === both);
  await field(page, "Exact username").fill("");
  await field(page, "Action").fill("POST /nacos/v1/cs/capacity");
  await page.getByRole("row", { name: "capacity set namespace flood quota=5000" }).waitFor();
  await close();
});

test("the audit log filters by user and outcome, and verifies every node", async () => {
  await createUser(server, "denied-app", { "dev:*:*": "r" });
  const headers = { username: "denied-app", password: PASSWORD };
  await fetch(`${server.address}/nacos/v1/cs/configs?group=SECRET&dataId=a`, { headers });
  const { page, close } = await world.enter("/console/audit", { viewport: NARROW, bypassCSP: true });
  await page.getByRole("row").filter({ hasText: "user add" }).filter({ hasText: "denied-app" }).waitFor();
  await field(page, "Exact username").fill("denied-app");
  await field(page, "Outcome").selectOption({ label: "Denied" });
  await until("only the denial", async () => String(await column(page, 4)) === "public:SECRET:config/a");
  await assertAccessible(page);
  await field(page, "Outcome").selectOption({ label: "Failed" });
  await page.getByRole("heading", { name: "No audit records" }).waitFor();
  await button(page, "Verify integrity").click();
  await page.getByText("Replicated log").waitFor();
  assert.equal(await dialog(page, "Audit log integrity").getByText("Intact").count(), 4);
  await close();
});

test("a lock is listed and released, but not after another owner acquires it", async () => {
  const { token } = await acquire("nightly-job", "worker-1");
  const { page, close } = await world.enter("/console/locks", { viewport: NARROW, bypassCSP: true });
  const release = (owner) => button(page.getByRole("row").filter({ hasText: owner }), "Release").click();
  const confirmation = dialog(page, "Release lock nightly-job?");
  await release("worker-1");
  await assertConfirmation(confirmation, "Release lock", ["worker-1", String(token)]);
  await postJson(server, "/quorate/v1/locks/release", { name: "nightly-job", token });
  await acquire("nightly-job", "worker-2");
  await button(confirmation, "Release lock").click();
  await confirmation.getByRole("alert").waitFor();
  await submit(confirmation, "Cancel");
  await assertAccessible(page);
  await release("worker-2");
  await submit(confirmation, "Release lock");
  await page.getByRole("heading", { name: "No locks are held" }).waitFor();
  await acquire("nightly-job", "worker-3");
  await close();
});

test("a backup of several ranges passes the CLI's check and restore", async (context) => {
  const directory = await mkdtemp(join(tmpdir(), "quorate-backup-"));
  context.after(() => rm(directory, { recursive: true }));
  for (let index = 0; index < 40; index++)
    await server.publish(`large-${index}`, randomBytes(72_000).toString("base64"));
  const { configs } = JSON.parse(await server.request("GET", "/quorate/v1/counts"));
  const { page, close } = await world.enter("/console/backup", { bypassCSP: true });
  const [download] = await Promise.all([
    page.waitForEvent("download", { timeout: 60_000 }),
    button(page, "Download backup").click(),
  ]);
  const file = join(directory, download.suggestedFilename());
  await download.saveAs(file);
  await page.getByText(`quorate check ${download.suggestedFilename()}`).waitFor();
  await assertAccessible(page);
  const checked = await quorate("check", file);
  assert.ok(checked.sizeBytes > RANGE_BYTES, `${checked.sizeBytes} bytes`);
  assert.equal(checked.configs, configs);
  const restored = await quorate("restore", file, "--data-dir", join(directory, "data"));
  assert.deepEqual([restored.configs, restored.stateHash], [configs, checked.stateHash]);
  await close();
});

test("a backup download that ends early saves no file", async () => {
  const { page, close } = await world.enter("/console/backup");
  const downloads = [];
  page.on("download", (download) => downloads.push(download));
  const offset = (url) => url.searchParams.get("offset");
  await page.route(offset, (route) =>
    route.fulfill({ body: offset(new URL(route.request().url())) === "0" ? "part" : "" }),
  );
  await button(page, "Download backup").click();
  await page.getByText("The download ended after 4 of").waitFor({ timeout: 60_000 });
  assert.deepEqual(downloads, []);
  await close();
});

test("operations pages offer only what the user's permissions allow", async () => {
  await createUser(server, "auditor", { "cluster/backup": "r", "public:*:lock/*": "r" });
  await acquire("report", "worker-9");
  const { page, close } = await enterAs(world, "auditor", "/console/audit");
  await page.getByRole("heading", { name: "Permission denied" }).waitFor();
  const navigation = page.getByRole("navigation", { name: "Main" });
  await navigation.getByRole("link", { name: "Backup" }).click();
  await page.getByText("write access to cluster/backup is required").waitFor();
  assert.equal(await button(page, "Download backup").count(), 0);
  await navigation.getByRole("link", { name: "Locks" }).click();
  await page.getByText("worker-9").waitFor();
  assert.equal(await button(page, "Release").count(), 0);
  await close();
});
