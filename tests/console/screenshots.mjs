// Starts three nodes with sample data and takes a screenshot of every console page.
//
//   node tests/console/screenshots.mjs DIRECTORY [NAME-PATTERN] [light,dark,phone,phone-dark,zh]

import { randomBytes } from "node:crypto";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { seedAiRegistry } from "./ai_registry.mjs";
import { launch, open } from "./browser.mjs";
import { seed, yaml } from "./seed.mjs";
import { seedFleet } from "./seed_fleet.mjs";
import { waitForVoters } from "./management.mjs";
import { ROLLOUT_FLAGS, seedRollouts } from "./seed_rollouts.mjs";
import { NAME, PASSWORD, start } from "./server.mjs";
import { searchBox } from "./user_actions.mjs";

const DESKTOP = { width: 1360, height: 860 };
const PHONE = { width: 390, height: 800 };
const VARIANTS = {
  light: { viewport: DESKTOP },
  dark: { viewport: DESKTOP, colorScheme: "dark" },
  phone: { viewport: PHONE, deviceScaleFactor: 2 },
  "phone-dark": { viewport: PHONE, colorScheme: "dark" },
  zh: { viewport: DESKTOP, locale: "zh-CN" },
};
const ORDERS = "config?ns=prod&group=DEFAULT_GROUP&id=orders.yaml";
const ORDERS_MCP = "mcp-server?ns=prod&name=orders";
const LIST_PAGES =
  "overview configs rollouts gray changes services mcp-servers agents locks namespaces policy cluster backup integrations access tokens audit help new";

/** Edits the open configuration and opens the review dialog. */
async function openReview(page, app = "orders") {
  await page.locator(".cm-content").click();
  await page.keyboard.press("Control+A");
  await page.locator(".cm-content").evaluate(
    (element, text) => {
      const clipboardData = new DataTransfer();
      clipboardData.setData("text/plain", text);
      element.dispatchEvent(new ClipboardEvent("paste", { clipboardData, bubbles: true, cancelable: true }));
    },
    yaml(app, { pool: 50, timeout: "5s" }),
  );
  await page.keyboard.press("Control+s");
  await page.locator("dialog .cm-editor").first().waitFor();
}

/** Opens the review dialog and selects a publish method. */
const reviewAs = (app, method, strategy) => async (page) => {
  await openReview(page, app);
  await page.locator(`.method.${method}`).click();
  if (strategy !== undefined) await page.locator(".staged-fields select").selectOption(strategy);
};
/** Previews a restore to the time before the first update of `orders.yaml`. */
async function restoreFirstVersions(page) {
  const history = await server.request("GET", "/quorate/v1/history", {
    namespace: "prod",
    group: "DEFAULT_GROUP",
    dataId: "orders.yaml",
  });
  await page.locator(".restore-form select").selectOption("revision");
  await page.locator(".restore-form .field input").fill(String(JSON.parse(history).records.at(-2).revision - 1));
  await page.keyboard.press("Enter");
}
const openPrimaryAction = (page) => page.locator(".page-actions .primary").click();
const configPath = (ns, app) => `config?ns=${ns}&group=DEFAULT_GROUP&id=${app}.yaml`;

/** The name, path and optional action of each screenshot. */
const SHOTS = [
  ["rollout-running", "rollout?ns=prod&rollout=3", (page) => page.locator(".cm-editor").first().waitFor()],
  ["rollout-rolled-back", "rollout?ns=prod&rollout=2"],
  ["rollout-review", "rollout?ns=prod&rollout=5"],
  ...LIST_PAGES.split(" ").map((name) => [name, `${name}?ns=prod`]),
  ["clients", "clients?ns=prod"],
  ["client", "client?ns=prod&id=10.0.1.11"],
  ["fleet-overview", "overview?ns=prod&here=1"],
  ["fleet-application", "client?ns=prod&name=cart-api"],
  ["fleet-keys", "client?ns=prod&name=cart-api&tab=keys"],
  ["fleet-activity", "client?ns=prod&name=cart-api", (page) => page.getByText("Prepare for the sale").hover()],
  ["fleet-config", `${configPath("prod", "cart")}&tab=clients`],
  ["fleet-events", "service?ns=prod&group=DEFAULT_GROUP&name=cart-api&tab=events"],
  ["config", ORDERS],
  ["config-clients", `${ORDERS}&tab=clients`],
  ["config-history", `${ORDERS}&tab=history`],
  ["config-gray", "config?ns=prod&group=DEFAULT_GROUP&id=payments.yaml"],
  ["compare", "compare?ns=prod&with=staging"],
  ["service", "service?ns=prod&group=DEFAULT_GROUP&name=orders"],
  ["service-unhealthy", "service?ns=prod&group=DEFAULT_GROUP&name=legacy-billing"],
  ["service-settings", "service?ns=prod&group=DEFAULT_GROUP&name=legacy-billing&tab=settings"],
  ...["roles", "providers", "mode"].map((tab) => [`access-${tab}`, `access?tab=${tab}`]),
  ...["tools", "resources", "connection", "versions", "compare", "specification"].map((tab) => [
    `mcp-${tab}`,
    `${ORDERS_MCP}&tab=${tab}`,
  ]),
  ["mcp-create", "mcp-servers?ns=prod", openPrimaryAction],
  ["mcp-new-version", ORDERS_MCP, openPrimaryAction],
  ["mcp-empty", "mcp-servers"],
  ["mcp-edit-tool", ORDERS_MCP, (page) => page.locator(".card .button").first().click()],
  ...["skills", "endpoints", "versions", "card"].map((tab) => [`agent-${tab}`, `agent?ns=prod&name=support&tab=${tab}`]),
  ["agent-create", "agents?ns=prod", openPrimaryAction],
  ["search", "search?ns=prod", (page) => searchBox(page).fill("orders")],
  ["configs-empty", "configs"],
  ["unknown-namespace", "configs?ns=prdo"],
  ["config-rollout", configPath("prod", "gateway")],
  ["config-frozen", configPath("dev", "orders")],
  ["config-masked", configPath("staging", "orders")],
  ["config-masked-history", `${configPath("staging", "orders")}&tab=history`],
  ["policy-editor", "policy?ns=prod", openPrimaryAction],
  ["restore", "restore?ns=prod", restoreFirstVersions],
  ["fleet-review", configPath("prod", "cart-limits"), (page) => openReview(page, "cart")],
  ["review", ORDERS, openReview],
  ["review-staged", configPath("prod", "shipping"), reviewAs("shipping", "staged", "careful")],
  ["review-custom-steps", configPath("prod", "search"), reviewAs("search", "staged", "")],
  ["review-approval", configPath("prod", "accounts"), reviewAs("accounts", "now")],
  ["review-emergency", configPath("dev", "payments"), reviewAs("payments", "emergency")],
];

const [directory, pattern = "", variants = Object.keys(VARIANTS).join(",")] = process.argv.slice(2);
if (directory === undefined) throw new Error("usage: screenshots.mjs DIRECTORY [NAME-PATTERN] [VARIANTS]");
const isWanted = (name) => new RegExp(pattern).test(name);

async function capture(browser, address, variant) {
  const { page, close } = await open(browser, address, VARIANTS[variant]);
  const pending = new Set();
  let lastActivity = Date.now();
  page.on("request", (request) => /\/v1\/(events|status)/.test(request.url()) || pending.add(request));
  for (const event of ["requestfinished", "requestfailed"]) {
    page.on(event, (request) => pending.delete(request) && (lastActivity = Date.now()));
  }
  const save = async (name) => {
    lastActivity = Date.now();
    const deadline = Date.now() + 10_000;
    while ((pending.size > 0 || Date.now() - lastActivity < 500) && Date.now() < deadline)
      await page.waitForTimeout(50);
    await page.screenshot({ path: join(directory, `${name}-${variant}.png`) });
  };
  await page.goto("/console/");
  await page.locator("[autocomplete=username]").fill(NAME);
  if (isWanted("login")) await save("login");
  await page.locator("[type=password]").fill(PASSWORD);
  await page.keyboard.press("Enter");
  await page.locator(".page").waitFor();
  for (const [name, path, action] of SHOTS.filter(([it]) => isWanted(it))) {
    await page.evaluate((url) => {
      history.pushState(null, "", url);
      dispatchEvent(new PopStateEvent("popstate"));
    }, `/console/${path}`);
    // Let the previous page unmount, so that the action finds this page's elements.
    await page.evaluate(() => new Promise(requestAnimationFrame));
    await action?.(page);
    await save(name);
  }
  await close();
}

await mkdir(directory, { recursive: true });
const home = await mkdtemp(join(tmpdir(), "quorate-screenshots-"));
await writeFile(join(home, "keys"), `2026-q4 ${randomBytes(32).toString("base64")}\n`, { mode: 0o600 });
const protection = ["--encryption-key-file", join(home, "keys"), "--backup-url", `file://${home}`];
const [browser, server] = await Promise.all([launch(), start(3, [], [...ROLLOUT_FLAGS, ...protection])]);
let stopClients;
let stopFleet;
let stopRollouts;
try {
  await waitForVoters(server);
  stopClients = await seed(server);
  // The registry's documents would crowd the configuration list and the recent changes.
  if (SHOTS.some(([name]) => isWanted(name) && /^(mcp|agent)/.test(name))) await seedAiRegistry(server);
  if (SHOTS.some(([name]) => isWanted(name) && name.startsWith("fleet"))) stopFleet = await seedFleet(server);
  stopRollouts = await seedRollouts(server);
  for (const variant of variants.split(",")) await capture(browser, server.address, variant);
} finally {
  stopClients?.();
  stopFleet?.();
  await stopRollouts?.();
  await browser.close();
  await server.stop();
  await rm(home, { recursive: true });
}
