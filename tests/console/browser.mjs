// Browser setup. Pages record unexpected errors so that they fail the test.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { join } from "node:path";

const installed = createRequire(new URL("../../crates/server/console/package.json", import.meta.url));
const { chromium } = installed("playwright-core");

export const WIDE = { width: 1280, height: 800 };
export const NARROW = { width: 360, height: 740 };

/** Launches the browser at CHROMIUM. If CONSOLE_FILES is set, that `dist` replaces the embedded console. */
export const launch = () =>
  chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", args: ["--no-sandbox"] });

/** Serves the console from a directory, so that a new bundle can be tested without rebuilding the server. */
async function overlay(context, directory) {
  const isConsole = ({ pathname }) => /(?<!\/v\d)\/console(\/|$)/.test(pathname);
  await context.route(isConsole, async (route) => {
    const { pathname } = new URL(route.request().url());
    if (pathname.includes("/console/-/")) return route.fulfill({ path: join(directory, pathname.split("/").at(-1)) });
    const response = await route.fetch({ maxRedirects: 0 });
    if (response.status() !== 200) return route.fulfill({ response });
    // Keep the path to the assets that the server has chosen.
    const [, assets] = /src="([^"]*-\/)\w+\/app\.js"/.exec(await response.text());
    const body = (await readFile(join(directory, "index.html"), "utf8")).replaceAll('"/console/-/', `"${assets}`);
    const headers = response.headers();
    delete headers["content-encoding"];
    delete headers["content-length"];
    return route.fulfill({ status: 200, headers, body });
  });
}

/** Opens a page in a new browser context and records its errors. `others` lists additional allowed origins. */
export async function open(browser, address, { others = [], ...options } = {}) {
  const context = await browser.newContext({ baseURL: address, viewport: WIDE, locale: "en-US", ...options });
  if (process.env.CONSOLE_FILES) await overlay(context, process.env.CONSOLE_FILES);
  context.setDefaultTimeout(10_000);
  const page = await context.newPage();
  const errors = [];
  page.on("pageerror", (error) => errors.push(String(error)));
  page.on("console", (message) => {
    // The browser also logs HTTP errors that the console handles.
    const isHttpError = message.text().startsWith("Failed to load resource");
    if (!["error", "warning"].includes(message.type()) || isHttpError) return;
    const { url, lineNumber } = message.location();
    errors.push(`${message.text()} (${url}:${lineNumber})`);
  });
  page.on("request", (request) => {
    if (![address, ...others].some((known) => request.url().startsWith(known))) errors.push(`request to another host: ${request.url()}`);
  });
  const close = async () => {
    // Responses that are still in flight cannot be delivered once the page is closed.
    for (const routed of [page, context]) await routed.unrouteAll({ behavior: "ignoreErrors" });
    await context.close();
    assert.deepEqual(errors, []);
  };
  return { page, close };
}

/** Returns the accessibility violations that axe finds. */
export async function accessibilityViolations(page) {
  await page.evaluate(installed("axe-core").source);
  return page.evaluate(async () => {
    const { violations } = await globalThis.axe.run(document);
    const serious = violations.filter((it) => ["serious", "critical"].includes(it.impact));
    return serious.map((it) => `${it.id}: ${it.nodes[0].html}`);
  });
}

export const loginForm = (page) => page.locator("form:has(input[autocomplete=current-password])");
/** Returns the account menu, if it shows this user. */
export const loggedInAs = (page, name) => page.locator(`summary[aria-label="${name}"]`);

/** Logs in with the form. Does nothing if the browser already has a session of this user. */
export async function logIn(page, name, password) {
  const form = loginForm(page);
  await form.or(page.locator(".account summary")).first().waitFor();
  if (!(await form.isVisible()) && (await hasSession(page))) {
    if (await loggedInAs(page, name).isVisible()) return;
    await logOut(page);
  }
  await form.getByLabel("Username").fill(name);
  await form.getByLabel("Password").fill(password);
  await form.getByRole("button", { name: "Log in", exact: true }).click();
}

const hasSession = (page) =>
  page.evaluate(async () => {
    const prefix = location.pathname.slice(0, location.pathname.lastIndexOf("/console"));
    const headers = { "Quorate-Console": `prefix=${prefix}` };
    return (await (await fetch(`${prefix}/quorate/v1/session`, { headers })).json()).user !== null;
  });

/** Logs out with the account menu. The tab must have no drafts. */
export async function logOut(page) {
  await page.locator(".account summary").click();
  await page.getByRole("button", { name: "Log out" }).click();
  await loginForm(page).waitFor({ timeout: 20_000 });
}
