// Checks the notes that a form shows at its fields.

import assert from "node:assert/strict";

import { button, field } from "./management.mjs";
import { until } from "./server.mjs";

/** Waits until the hint or error of a field matches, and returns whether the field is marked as invalid. */
async function isInvalidWithNote(form, label, note) {
  const input = field(form, label);
  const read = () => input.evaluate((it) => document.getElementById(it.getAttribute("aria-describedby")).textContent);
  await until(`the note ${note} at ${label}`, async () => note.test(await read()), 10_000);
  return (await input.getAttribute("aria-invalid")) === "true";
}

export const assertError = async (form, label, note) => assert.ok(await isInvalidWithNote(form, label, note), label);
export const assertHint = async (form, label, note) => assert.ok(!(await isInvalidWithNote(form, label, note)), label);

/** Types each wrong value into a complete form, expects its error and a disabled button, and restores the field. */
export async function assertBlocked(form, action, mistakes) {
  for (const [label, value, note] of mistakes) {
    const valid = await field(form, label).inputValue();
    await field(form, label).fill(value);
    await assertError(form, label, note);
    assert.ok(await button(form, action).isDisabled(), value);
    await field(form, label).fill(valid);
    assert.ok(await button(form, action).isEnabled(), value);
  }
}
