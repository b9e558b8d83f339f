// Browser setup. Pages record unexpected errors so that they fail the test.

import assert from "node:assert/strict";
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
async function overlay(context, folder) {
  const isOurs = (url) => url.pathname.startsWith("/console/");
  await context.route(isOurs, async (route) => {
    const { pathname } = new URL(route.request().url());
    const file = pathname.startsWith("/console/-/") ? pathname.split("/").at(-1) : "index.html";
    const response = await route.fetch({ url: new URL("/console/", route.request().url()).href });
    const contentType = { html: "text/html", js: "text/javascript", css: "text/css", svg: "image/svg+xml" };
    const headers = { ...response.headers(), "content-type": contentType[file.split(".").at(-1)] };
    delete headers["content-encoding"];
    delete headers["content-length"];
    await route.fulfill({ status: 200, headers, path: join(folder, file) });
  });
}

/** Opens a page in a new browser context and records its errors. `others` lists additional allowed origins. */
export async function open(browser, address, { others = [], ...options } = {}) {
  const context = await browser.newContext({ baseURL: address, viewport: WIDE, locale: "en-US", ...options });
  if (process.env.CONSOLE_FILES) await overlay(context, process.env.CONSOLE_FILES);
  const page = await context.newPage();
  page.setDefaultTimeout(10_000);
  const wrong = [];
  page.on("pageerror", (error) => wrong.push(String(error)));
  page.on("console", (message) => {
    // The browser also logs HTTP errors that the console handles.
    const isAnswer = message.text().startsWith("Failed to load resource");
    if (!["error", "warning"].includes(message.type()) || isAnswer) return;
    const { url, lineNumber } = message.location();
    wrong.push(`${message.text()} (${url}:${lineNumber})`);
  });
  page.on("request", (request) => {
    if (![address, ...others].some((known) => request.url().startsWith(known))) wrong.push(`asked another host: ${request.url()}`);
  });
  const close = async () => {
    // Responses that are still in flight cannot be delivered once the page is closed.
    for (const routed of [page, context]) await routed.unrouteAll({ behavior: "ignoreErrors" });
    await context.close();
    assert.deepEqual(wrong, []);
  };
  return { page, close };
}

/** Returns the accessibility violations that axe finds. */
export async function barriers(page) {
  await page.evaluate(installed("axe-core").source);
  return page.evaluate(async () => {
    const { violations } = await globalThis.axe.run(document);
    const grave = violations.filter((it) => ["serious", "critical"].includes(it.impact));
    return grave.map((it) => `${it.id}: ${it.nodes[0].html}`);
  });
}

export async function logIn(page, name, password) {
  await page.getByLabel("User").fill(name);
  await page.getByLabel("Password").fill(password);
  await page.getByRole("button", { name: "Log in", exact: true }).click();
}
