// Secret masking, point-in-time restore, scheduled backups and encryption at rest.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdir, mkdtemp, readdir, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { configUrl, confirm, navigateTo, reviewEdit, tab } from "../config_pages.mjs";
import {
  assertAccessible,
  auditRecords,
  button,
  createNamespace,
  createUser,
  dialog,
  enterAs,
  field,
  postJson,
  submit,
  waitForVoters,
} from "../management.mjs";
import { until } from "../server.mjs";
import { editor, review, searchBox, startFixture } from "../user_actions.mjs";

const AXE = { bypassCSP: true };
const SECRET = "marker-secret";
const DB_URL = configUrl("db.yaml", "&ns=masked");
const database = (pool, suffix) => `pool: ${pool}\npassword: ${SECRET}-${suffix}\n`;

let world;
let server;
let home;
before(async () => {
  home = await mkdtemp(join(tmpdir(), "quorate-protection-"));
  const keys = ["k1", "k2"].map((id) => `${id} ${randomBytes(32).toString("base64")}\n`).join("");
  await writeFile(join(home, "keys"), keys, { mode: 0o600 });
  await mkdir(join(home, "backups"));
  world = await startFixture(3, [
    "--encryption-key-file",
    join(home, "keys"),
    "--backup-url",
    `file://${join(home, "backups")}`,
  ]);
  server = world.server;
  await waitForVoters(server);
  await createNamespace(server, "masked");
  const where = { namespaceId: "masked", type: "yaml" };
  await server.publish("db.yaml", database(1, "a"), where);
  await server.publish("db.yaml", database(2, "b"), where);
  await server.publish("db.yaml", database(3, "c"), { ...where, tag: "canary" });
  await server.publish("secrets.json", '{"keys": ["*password*"]}', { ...where, groupName: "QUORATE", type: "json" });
  await server.publish("db.yaml", database(4, "d"), { type: "yaml" });
});
after(async () => {
  await world?.end();
  await rm(home, { recursive: true });
});

/** Records responses. The returned function lists the URLs that exposed the secret or were denied. */
function watchResponses(page) {
  const found = [];
  page.on("requestfinished", (request) => {
    const check = async (response) => response.status() === 403 || (await response.text()).includes(SECRET);
    found.push(
      request
        .response()
        .then(check)
        .then(
          (isBad) => (isBad ? [request.url()] : []),
          () => [],
        ),
    );
  });
  return async () => (await Promise.all(found)).flat();
}

async function closeDiff(page, text) {
  await page.getByRole("dialog").getByText(text).waitFor();
  await page.keyboard.press("Escape");
}

/** Opens the content, history, gray release and search results of `db.yaml`. */
async function visitMaskedViews(page) {
  await page.goto(DB_URL);
  await editor(page, "db.yaml").getByText("password = <quorate:masked>").waitFor();
  await assertAccessible(page);
  await button(page, "View diff").click();
  await closeDiff(page, "pool = 3");
  await tab(page, "History").click();
  await page.getByText("pool = 1").waitFor();
  await page.getByText("<quorate:masked> (changed)").waitFor();
  await page.getByRole("button", { name: /Gray release started/ }).click();
  await page.getByText("pool = 3").waitFor();
  await page.goto("/console/search?ns=masked&here=1");
  await searchBox(page).fill("password");
  await page.getByRole("link", { name: /db\.yaml.*Masked/ }).waitFor();
}

test("no view fetches a secret until an audited reveal, which also allows editing", async () => {
  const { page, close } = await world.enter("/console/help", AXE);
  await page.getByRole("heading", { name: "Help" }).waitFor();
  const leaks = watchResponses(page);
  await visitMaskedViews(page);
  await page.goto("/console/compare?with=masked");
  await button(page, "db.yaml").click();
  await closeDiff(page, "pool = 4");
  await page.goto("/console/changes?ns=masked");
  await button(page, "Roll back").first().click();
  await closeDiff(page, "pool = 1");
  await page.goto(`${DB_URL}&do=gray`);
  await button(review(page), "Reveal and continue").waitFor();
  await page.keyboard.press("Escape");
  assert.deepEqual(await leaks(), []);
  assert.deepEqual(await auditRecords(server, "config reveal"), []);

  await button(page, "Reveal and edit").click();
  await editor(page, "db.yaml").getByText(`${SECRET}-b`).waitFor();
  await until("the audit record", async () => (await auditRecords(server, "config reveal")).length === 1);
  const form = await reviewEdit(page, "db.yaml", "pool: 2\npassword: <quorate:masked>\n");
  await form.getByRole("alert").getByText("The content was rejected").waitFor();
  assert.ok(await button(form, "Publish").isDisabled());
  assert.equal(await form.getByRole("checkbox", { name: "Publish anyway" }).count(), 0);
  await button(form, "Cancel").click();
  await button(page, "Discard draft").click();
  await confirm(page.getByRole("dialog"), "Discard draft");
  await navigateTo(page, "Configurations");
  await page.getByRole("link", { name: "db.yaml" }).click();
  await editor(page, "db.yaml").getByText("password = <quorate:masked>").waitFor();
  await close();
});

test("search reports the configurations that masking hides", async () => {
  await server.publish("cipher-a", "old-db", { namespaceId: "hidden" });
  const { page, close } = await world.enter("/console/search", AXE);
  await searchBox(page).fill("old-db");
  await page.getByText("Configurations not searched: 1.").waitFor();
  await close();
});

test("a user with only masked read can use every offered page without a denial or a secret", async () => {
  await createUser(server, "support", { "masked:*:config/*": "m" });
  const { page, close } = await enterAs(world, "support", "/console/", AXE);
  const links = page.getByRole("navigation", { name: "Main" }).getByRole("link");
  await page.getByRole("region", { name: "Recent changes" }).getByText("db.yaml").first().waitFor();
  const leaks = watchResponses(page);
  assert.deepEqual(await links.allInnerTexts(), [
    "Overview",
    "Configurations",
    "Rollouts",
    "Gray releases",
    "Changes",
    "Namespaces",
  ]);
  for (const [name, text] of [
    ["Configurations", "db.yaml"],
    ["Rollouts", "No rollouts in masked"],
    ["Gray releases", "canary"],
    ["Changes", "db.yaml"],
    ["Namespaces", "masked"],
    ["Overview", "db.yaml"],
  ]) {
    await navigateTo(page, name);
    await page.getByRole("heading", { name, level: 1 }).waitFor();
    await page.getByRole("main").getByText(text).first().waitFor();
  }
  await visitMaskedViews(page);
  await page.goto(DB_URL);
  await page.getByText("Your roles allow only the masked view.").waitFor();
  assert.deepEqual(
    await page
      .getByRole("main")
      .getByRole("button", { name: /Reveal|Delete|gray/ })
      .count(),
    0,
  );
  assert.deepEqual(await leaks(), []);
  await close();
});

test("a config with an encrypted data key cannot be edited", async () => {
  await server.publish("sealed.yaml", "c2VhbGVk: [", { type: "yaml", encryptedDataKey: "key" });
  const { page, close } = await world.enter(configUrl("sealed.yaml"));
  await page.getByText("Encrypted by a client.").waitFor();
  await editor(page, "sealed.yaml").click();
  await page.keyboard.type("typed");
  assert.equal(await editor(page, "sealed.yaml").innerText(), "c2VhbGVk: [");
  assert.deepEqual(await page.locator(".page-actions button").allInnerTexts(), ["Delete"]);
  await close();
});

test("a restore previews its diffs, lists unknown configs, and fails if a config changes meanwhile", async () => {
  const namespaceId = "restored";
  await createNamespace(server, namespaceId);
  const publish = (id, content) => server.publish(id, content, { namespaceId, type: "text" });
  const content = async (id) => (await world.live(id, { namespaceId }))?.content;
  const changes = ["busy", "deleted", "edited"].map((dataId) => ({
    publish: { namespace: namespaceId, group: "DEFAULT_GROUP", dataId, content: `${dataId} before` },
  }));
  const { revision } = await postJson(server, "/quorate/v1/changes", { changes });
  await publish("edited", "edited after");
  await publish("created", "created after");
  await server.request("DELETE", "/v3/console/cs/config", {
    namespaceId,
    groupName: "DEFAULT_GROUP",
    dataId: "deleted",
  });
  // The history keeps 100 versions of a config.
  await Promise.all(Array.from({ length: 110 }, (_, at) => publish("busy", `version ${at}`)));

  const { page, close } = await world.enter("/console/namespaces", AXE);
  await button(page, "Actions for restored").click();
  await page.getByRole("link", { name: "Restore to a time" }).click();
  await field(page, "Restore to").selectOption("revision");
  await field(page, "Revision").fill(String(revision));
  await button(page, "Preview").click();
  await page.getByRole("alert").getByRole("link", { name: "busy" }).waitFor();
  await page.getByText("To restore: 2. Unchanged: 0. Created later and kept: 1.").waitFor();
  await field(page, "Delete configurations created since then").check();
  await page.getByText("To restore: 3.").waitFor();
  await page.getByRole("button", { name: /^edited/ }).click();
  await page.getByText("edited before").waitFor();
  await assertAccessible(page);

  const form = dialog(page, "Restore restored?");
  await button(page, "Restore…").click();
  assert.ok(await button(form, "Restore").isDisabled());
  await form.getByRole("checkbox").check();
  await publish("edited", "edited meanwhile");
  await button(form, "Restore").click();
  await form.getByText("changed after the preview").waitFor();
  assert.equal(await content("deleted"), undefined);
  await button(form, "Cancel").click();
  await page.getByText("edited meanwhile").waitFor();
  await button(page, "Restore…").click();
  await form.getByRole("checkbox").check();
  await submit(form, "Restore");
  assert.deepEqual(await Promise.all(["created", "deleted", "edited"].map(content)), [
    undefined,
    "deleted before",
    "edited before",
  ]);
  await navigateTo(page, "Changes");
  await page.getByRole("row", { name: /edited.*Updated Restore/ }).waitFor();
  await close();
});

test("a restore to a time uses the browser's time zone, and requests approval under a policy", async () => {
  const namespaceId = "guarded";
  await createNamespace(server, namespaceId);
  await server.publish("app.txt", "before", { namespaceId });
  const target = Math.ceil(Date.now() / 1000) * 1000 + 1000;
  await until("the target time", async () => Date.now() > target + 1000);
  await server.publish("app.txt", "after", { namespaceId });
  await server.publish("policy.json", '{"rules":[{"approvals":1}]}', { namespaceId, groupName: "QUORATE" });
  const { page, close } = await world.enter("/console/restore?ns=guarded", { timezoneId: "Asia/Shanghai" });
  await field(page, "Time").fill(new Date(target + 8 * 3_600_000).toISOString().slice(0, 19).replace(/:00$/, ""));
  await button(page, "Preview").click();
  await button(page, "Restore…").click();
  await submit(page.getByRole("dialog"), "Request approval");
  await page.getByRole("region", { name: "Changes" }).getByText("before", { exact: true }).waitFor();
  assert.equal((await world.live("app.txt", { namespaceId })).content, "after");
  await close();
});

test("Back up now adds a verified backup, and a failing destination is reported", async () => {
  const { page, close } = await world.enter("/console/backup", AXE);
  const rows = page.getByRole("region", { name: "Scheduled backups" }).getByRole("row", { name: /k1.*\.backup/ });
  await rows.first().waitFor({ timeout: 30_000 });
  const count = await rows.count();
  await button(page, "Back up now").click();
  await rows.nth(count).waitFor({ timeout: 30_000 });
  const files = await readdir(join(home, "backups"), { recursive: true });
  assert.equal(files.filter((it) => it.endsWith(".backup")).length, count + 1);
  await page.getByRole("group", { name: "Next run" }).getByText("Every 1h").waitFor();

  await rename(join(home, "backups"), join(home, "unmounted"));
  await writeFile(join(home, "backups"), "not a directory");
  await button(page, "Back up now").click();
  await page.getByRole("alert").getByText("Failures in a row").waitFor({ timeout: 30_000 });
  await assertAccessible(page);
  await navigateTo(page, "Cluster");
  await page.getByRole("group", { name: "Last verified backup" }).getByText("The last attempt failed").waitFor();
  await close();
});

test("the cluster page shows each node's keys through a rotation", async () => {
  const { page, close } = await world.enter("/console/cluster", AXE);
  const card = page.getByRole("region", { name: "Encryption at rest" });
  await card.getByText("Active key: k1").waitFor();
  await button(card, "Rotate key").click();
  await submit(dialog(page, "Rotate key"), "Rotate key");
  await card.getByText("Active key: k2").waitFor();
  await card
    .getByRole("row", { name: /Encrypted k1, k2 k2 0$/ })
    .nth(2)
    .waitFor({ timeout: 90_000 });
  await assertAccessible(page);
  await close();
});
