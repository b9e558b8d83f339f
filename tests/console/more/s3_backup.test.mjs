// Scheduled backups to a real S3 server that rejects the credentials, accepts them, and then stops.

import assert from "node:assert/strict";
import { mkdtemp, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { navigateTo } from "../config_pages.mjs";
import { assertAccessible, button } from "../management.mjs";
import { ACCESS_KEY, SECRET_KEY, startSeaweedFs } from "../seaweedfs.mjs";
import { startFixture } from "../user_actions.mjs";

const WRONG_KEY = "an-outdated-secret";
/** Longer than the leader's first retries. */
const RETRIED = { timeout: 90_000 };

let home;
let s3;
let world;

async function writeCredentials(secret) {
  const text = `[default]\naws_access_key_id = ${ACCESS_KEY}\naws_secret_access_key = ${secret}\n`;
  await writeFile(join(home, "new"), text, { mode: 0o600 });
  await rename(join(home, "new"), join(home, "credentials"));
}

before(async () => {
  home = await mkdtemp(join(tmpdir(), "quorate-credentials-"));
  await writeCredentials(WRONG_KEY);
  s3 = await startSeaweedFs("backups");
  const credentials = join(home, "credentials");
  const settings = { url: "s3://backups/prod", "s3-endpoint": s3.endpoint, "s3-credentials-file": credentials };
  const flags = Object.entries(settings).flatMap(([name, value]) => [`--backup-${name}`, value]);
  world = await startFixture(1, [...flags, "--backup-allow-plaintext"]);
});
after(async () => {
  await world?.end();
  await s3?.stop();
  await rm(home, { recursive: true });
});

test("a failing S3 backup is reported with its cause, and the page follows its repair and a later outage", async () => {
  const { page, close } = await world.enter("/console/backup", { bypassCSP: true });
  const failure = page.getByRole("alert").filter({ hasText: "Failures in a row" });
  const card = page.getByRole("region", { name: "Scheduled backups" });
  const rows = card.getByRole("row", { name: /\.backup/ });
  const lastVerified = page.getByRole("group", { name: "Last verified backup" });
  await failure.getByText("check the secret key and the region").waitFor(RETRIED);
  await card.getByText("The destination could not be listed.").waitFor();
  await lastVerified.getByText(/The last attempt failed|overdue/i).waitFor();
  assert.doesNotMatch(await page.getByRole("main").innerText(), new RegExp(`${WRONG_KEY}|X-Amz-Signature`));
  await assertAccessible(page);
  await navigateTo(page, "Overview");
  await page.getByRole("link", { name: "Scheduled backups are failing" }).click(RETRIED);

  await writeCredentials(SECRET_KEY);
  await button(page, "Back up now").click();
  await rows.first().waitFor(RETRIED);
  await failure.waitFor({ state: "detached" });

  await s3.halt();
  await button(page, "Back up now").click(RETRIED);
  await failure.getByText(s3.endpoint).waitFor(RETRIED);
  await lastVerified.getByText("The last attempt failed").waitFor();
  // The backups of the earlier listing cannot be fetched any more.
  await card.getByText("The destination could not be listed.").waitFor({ timeout: 30_000 });
  assert.equal(await rows.count(), 0);
  await close();
});
