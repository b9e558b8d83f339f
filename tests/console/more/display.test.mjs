// Language, theme and keyboard navigation.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { accessibilityViolations } from "../browser.mjs";
import { startFixture, editor, review, write } from "../user_actions.mjs";

let world;
before(async () => (world = await startFixture()));
after(() => world?.end());

const CONFIG = "/console/config?group=DEFAULT_GROUP&id=";

test("switching language and theme keeps the draft without a reload", async () => {
  await world.server.publish("theme.yaml", "a: 1\n", { type: "yaml" });
  const { page, close } = await world.enter(`${CONFIG}theme.yaml`, { bypassCSP: true });
  await write(page, editor(page, "theme.yaml"), "a: 2\n");
  const ground = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  const light = await ground();
  await page.getByRole("button", { name: "Dark mode" }).click();
  assert.notEqual(await ground(), light);
  assert.deepEqual(await accessibilityViolations(page), []);
  await page.getByRole("button", { name: "中文" }).click();
  await page.getByRole("button", { name: "检查并发布" }).waitFor();
  await page.getByRole("textbox", { name: "theme.yaml 的内容" }).getByText("a: 2").waitFor();
  assert.equal(await page.evaluate(() => document.documentElement.lang), "zh-CN");
  await close();
});

/** Presses Tab until the target has the focus. */
async function tabTo(page, locator) {
  await locator.waitFor();
  for (let step = 0; step < 60; step++) {
    if (await locator.evaluate((element) => element === element.getRootNode().activeElement)) return;
    await page.keyboard.press("Tab");
  }
  assert.fail(`${locator} cannot be reached`);
}

test("a configuration is found, changed and published with the keyboard alone", async () => {
  await world.server.publish("keys.txt", "old", { type: "text" });
  const { page, close } = await world.enter("/console/configs");
  await page.getByRole("link", { name: "keys.txt" }).waitFor();
  await page.keyboard.press("Control+k");
  await page.keyboard.type("keys.txt");
  await tabTo(page, page.getByRole("link", { name: "keys.txt" }));
  await page.keyboard.press("Enter");
  await tabTo(page, editor(page, "keys.txt"));
  await page.keyboard.press("Control+a");
  await page.keyboard.type("new");
  // Tab indents until the user presses Escape.
  await page.keyboard.press("Escape");
  await page.keyboard.press("Tab");
  await page.keyboard.press("Control+s");
  await tabTo(page, review(page).getByRole("button", { name: "Publish" }));
  await page.keyboard.press("Enter");
  await page.getByText("Published keys.txt to").waitFor();
  assert.equal((await world.live("keys.txt")).content, "new");
  await close();
});
