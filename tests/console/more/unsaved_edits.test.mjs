// Forms ask before they discard edits.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { navigateTo } from "../config_pages.mjs";
import { button, createNamespace, dialog, field, submit } from "../management.mjs";
import { startFixture } from "../user_actions.mjs";

let world;
let server;
before(async () => {
  world = await startFixture();
  server = world.server;
});
after(() => world?.end());

const question = (page) => dialog(page, "Discard your edits?");

test("every way to leave the policy editor asks first", async () => {
  await createNamespace(server, "other");
  const { page, close } = await world.enter("/console/namespaces");
  await page
    .getByRole("row", { name: /^public/ })
    .getByRole("link", { name: "Policy" })
    .click();
  await button(page, "Create policy").click();
  await button(page, "Add rule").click();
  const switcher = page.locator(".switcher select");
  for (const leave of [
    () => navigateTo(page, "Integrations"),
    () => page.goBack(),
    () => page.keyboard.press("Control+K"),
    () => switcher.selectOption("other"),
  ]) {
    await leave();
    await submit(question(page), "Cancel");
    assert.ok(page.url().endsWith("/console/policy"), page.url());
    // The first policy's rule, and the added one.
    assert.equal(await page.getByRole("row", { name: /^Rule / }).count(), 2);
  }
  assert.equal(await switcher.inputValue(), "public");
  const mayUnload = () => page.evaluate(() => dispatchEvent(new Event("beforeunload", { cancelable: true })));
  assert.equal(await mayUnload(), false);
  await page.goBack();
  await submit(question(page), "Discard edits");
  await page.getByRole("heading", { name: "Namespaces" }).waitFor();
  assert.equal(await mayUnload(), true);
  await close();
});

test("a dialog asks only if it has input, and repeated Escapes lose nothing", async () => {
  const { page, close } = await world.enter("/console/overview");
  for (const [place, title] of [
    ["MCP servers", "Create MCP server"],
    ["Agents", "Create agent"],
    ["Integrations", "Add endpoint"],
  ]) {
    await navigateTo(page, place);
    const form = dialog(page, title);
    await button(page, title).click();
    await field(form, "Name").press("Escape");
    await form.waitFor({ state: "detached" });
    await button(page, title).click();
    await field(form, "Name").fill("typed");
    for (const state of ["visible", "detached", "visible", "detached"]) {
      await page.keyboard.press("Escape");
      await question(page).waitFor({ state });
    }
    await page.goBack();
    await submit(question(page), "Cancel");
    assert.equal(await field(form, "Name").inputValue(), "typed");
    await button(form, "Close").click();
    await submit(question(page), "Discard edits");
    await form.waitFor({ state: "detached" });
  }
  await close();
});
