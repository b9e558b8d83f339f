// Locators and steps that the tests of the configuration pages share.

import assert from "node:assert/strict";

import { editor, review, write } from "./user_actions.mjs";

export const configUrl = (id, query = "") => `/console/config?group=DEFAULT_GROUP&id=${id}${query}`;
export const button = (scope, name) => scope.getByRole("button", { name, exact: true });
export const tab = (page, name) => page.locator(".tabs").getByRole("link", { name, exact: true });
export const navigateTo = (page, name) =>
  page.getByRole("navigation", { name: "Main" }).getByRole("link", { name }).click();
export const isDestructive = (locator) => locator.evaluate((element) => element.classList.contains("danger"));

/** Waits until an input is marked as invalid, and described by an error with this text. */
export async function assertFieldError(input, text) {
  const error = input.locator("..").locator(".error").filter({ hasText: text });
  await error.waitFor();
  assert.equal(await error.getAttribute("id"), await input.getAttribute("aria-describedby"));
  assert.equal(await input.getAttribute("aria-invalid"), "true");
}

/** Replaces a config's content in the editor and opens the review. */
export async function reviewEdit(page, id, content) {
  await write(page, editor(page, id), content);
  await button(page, "Review and publish").click();
  await button(review(page), "Cancel").waitFor();
  return review(page);
}

/** Resolves the only conflict in a dialog with the user's own change. */
export const keepMine = (dialog) => dialog.getByLabel("Keep your change").check();

/** Clicks a dialog's button and waits until the dialog closes. */
export async function confirm(dialog, name) {
  await button(dialog, name).click();
  await dialog.waitFor({ state: "detached" });
}
