// The overview page, and navigation for users with limited permissions.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { after, before, test } from "node:test";
import { promisify } from "node:util";

import { accessibilityViolations, logIn, NARROW, open } from "../browser.mjs";
import { startFixture } from "../user_actions.mjs";
import { seed } from "../seed.mjs";
import { NAME, PASSWORD } from "../server.mjs";

let world;
let seeded;
before(async () => (world = await startFixture(3)));
after(async () => {
  (await seeded)?.();
  await world?.end();
});

/** Adds the sample data once. The first test needs the empty cluster. */
const seedOnce = () => (seeded ??= seed(world.server));
const sidebar = (page) => page.getByRole("navigation", { name: "Main" });

async function enterAs(username, path) {
  await seedOnce();
  const opened = await open(world.browser, world.server.address);
  await opened.page.goto(path);
  await logIn(opened.page, username, PASSWORD);
  return opened;
}

test("an empty cluster shows examples with this server's address, and the copied commands work", async () => {
  const { page, close } = await world.enter("/console/", { permissions: ["clipboard-read", "clipboard-write"] });
  const card = page.getByRole("region", { name: "Connect your first application" });
  await card.getByText(new RegExp(`config.server-addr=\\S*${new URL(world.server.address).host}`)).waitFor();
  await card.getByRole("button", { name: "curl" }).click();
  await card.getByRole("button", { name: "Copy" }).click();
  await card.getByRole("button", { name: "Copied" }).waitFor();
  const copied = await page.evaluate(() => navigator.clipboard.readText());
  await promisify(execFile)("sh", ["-c", copied.replace("USERNAME", NAME).replace("PASSWORD", PASSWORD)]);
  assert.equal((await world.live("app.yaml")).content, "greeting: hello");
  await page.getByRole("region", { name: "Recent changes" }).getByRole("link", { name: "app.yaml" }).waitFor();
  assert.equal(await card.count(), 0);
  await close();
});

test("the overview lists unhealthy services, gray releases and changes, and charts the traffic", async () => {
  await seedOnce();
  const { page, close } = await world.enter("/console/", { bypassCSP: true });
  const item = (card, name) =>
    page.getByRole("region", { name: card }).getByRole("listitem").filter({ hasText: name }).first();
  await item("Unhealthy services", "shipping").getByText("0 / 3 available").waitFor();
  await item("Unhealthy services", "shipping").getByText("Down").waitFor();
  await item("Unhealthy services", "legacy-billing").getByText("Degraded").waitFor();
  assert.equal(await item("Unhealthy services", "orders").count(), 0);
  await item("Active gray releases", "payments.yaml").getByText("Production · 10.0.2.11, 10.0.2.12").waitFor();
  await item("Active gray releases", "checkout.yaml").getByText("Tag canary").waitFor();
  await item("Recent changes", "orders.yaml").getByText("deployer · Fix timeouts at peak load").waitFor();
  for (const label of ["HTTP requests per minute", "Publishes per minute", "Open connections"]) {
    await page.getByRole("img", { name: new RegExp(`^${label}: .* peak of [1-9]`) }).waitFor({ timeout: 45_000 });
  }
  assert.deepEqual(await accessibilityViolations(page), []);
  await page.getByRole("button", { name: "Dark mode" }).click();
  assert.deepEqual(await accessibilityViolations(page), []);
  await item("Unhealthy services", "shipping").getByRole("link").click();
  await page.getByRole("heading", { name: "shipping" }).waitFor();
  await close();
});

test("a user lands in a readable namespace and is offered only permitted pages", async () => {
  const { page, close } = await enterAs("orders-app", "/console/configs");
  await page.getByRole("link", { name: "orders.yaml" }).first().waitFor();
  assert.equal(await page.getByRole("combobox", { name: "Namespace" }).inputValue(), "prod");
  assert.deepEqual(await sidebar(page).getByRole("link").allInnerTexts(), [
    "Overview",
    "Clients",
    "Configurations",
    "Rollouts",
    "Gray releases",
    "Changes",
    "Compare",
    "Namespaces",
  ]);
  await sidebar(page).getByRole("link", { name: "Overview" }).click();
  await page
    .getByRole("region", { name: "Recent changes" })
    .getByRole("link", { name: "orders.yaml" })
    .first()
    .waitFor();
  assert.equal(await page.getByText(/Unhealthy services|Permission denied/).count(), 0);
  await page.goto("/console/cluster");
  await page.getByRole("heading", { name: "Permission denied" }).waitFor();
  await page.goto("/console/services?ns=prod");
  await page.getByText("You cannot read services in namespace Production.").waitFor();
  // A new permission takes effect without a reload.
  await world.server.request("POST", "/v3/auth/permission", {
    role: "prod-readers",
    resource: "prod:*:naming/*",
    action: "r",
  });
  await page.getByRole("link", { name: "shipping" }).waitFor();
  await sidebar(page).getByRole("link", { name: "Services" }).waitFor();
  await page.goto("/console/configs?ns=dev");
  await page.getByText("does not exist, or you do not have permission").waitFor();
  await close();
});

test("a mistyped namespace is reported, and one that contains only services is not", async () => {
  const { page, close } = await enterAs(NAME, "/console/configs?ns=prdo");
  await page.getByText("No namespace has the ID “prdo”.").waitFor();
  await page.getByRole("link", { name: "Production" }).click();
  await page.getByRole("link", { name: "orders.yaml" }).first().waitFor();
  const instance = {
    serviceName: "implicit-service",
    ip: "127.0.0.1",
    port: world.server.ports[0],
    ephemeral: "false",
  };
  await world.server.request("POST", "/nacos/v3/admin/ns/instance", { ...instance, namespaceId: "implicit" });
  await page.goto("/console/services?ns=implicit");
  await page.getByRole("link", { name: "implicit-service" }).waitFor();
  await close();
});

test("on a phone, the drawer opens every page, and each is accessible and fits the screen", async () => {
  await seedOnce();
  const { page, close } = await world.enter("/console/?ns=prod", { viewport: NARROW, bypassCSP: true });
  await page.getByRole("heading", { name: "Overview" }).waitFor();
  const menu = page.getByRole("button", { name: "Menu", exact: true });
  await menu.click();
  const names = await sidebar(page).getByRole("link").allInnerTexts();
  assert.equal(names.length, 18);
  await page.keyboard.press("Escape");
  for (const name of names) {
    await sidebar(page).waitFor({ state: "hidden" });
    await menu.click();
    await sidebar(page).getByRole("link", { name }).click();
    await page.getByRole("heading", { level: 1, name }).waitFor();
    await page.waitForFunction(() => document.querySelector(".delayed") === null);
    assert.deepEqual(await accessibilityViolations(page), [], name);
    assert.equal(await page.locator(".page").evaluate((it) => it.scrollWidth - it.clientWidth), 0, name);
  }
  await close();
});
