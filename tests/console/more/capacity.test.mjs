// The data size, the quota and the disk use on the Cluster page, and their alarms.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtemp, readdir, rm, rmdir, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import { button, configUrl, navigateTo, reviewEdit } from "../config_pages.mjs";
import { assertAccessible } from "../management.mjs";
import { until } from "../server.mjs";
import { startFixture } from "../user_actions.mjs";

const DETECTION = { timeout: 30_000 };

const alarm = (page, text) => page.getByRole("alert").filter({ hasText: text });

test("the cluster page shows the data size, every node's disk use, and the quota's alarm", async (t) => {
  const world = await startFixture(3, ["--data-quota-bytes", "1MiB"]);
  t.after(() => world.end());
  const { page, close } = await world.enter("/console/cluster", { bypassCSP: true });
  const tile = page.getByRole("group", { name: "Data size" });
  await tile.getByText("0% of the 1 MiB quota").waitFor();
  await page.getByRole("cell", { name: /^\d+% of [\d.,]+ [MG]iB$/ }).nth(2).waitFor(DETECTION);
  const warning = alarm(page, "The data quota is at least 80% full.");
  assert.equal(await warning.count(), 0);

  await world.server.publish("large.txt", "x".repeat(900 * 1024), { type: "text" });
  await tile.getByText(/^90\d KiB$/).waitFor();
  await tile.getByText("88% of the 1 MiB quota").waitFor();
  await warning.getByText("Details").click(DETECTION);
  assert.doesNotMatch(await warning.innerText(), /`/);
  await page.getByText("Needs attention").waitFor();
  await assertAccessible(page);
  await navigateTo(page, "Overview");
  await page.getByRole("link", { name: "The data quota is at least 80% full." }).first().click();
  await button(page, "中文").click();
  await page.getByText("占配额 1 MiB 的 88%").waitFor();

  const translated = alarm(page, "数据配额已使用 80% 以上。");
  await translated.waitFor();
  await world.server.request("DELETE", "/v3/console/cs/config", { dataId: "large.txt", groupName: "DEFAULT_GROUP" });
  await translated.waitFor({ state: "detached", ...DETECTION });
  await page.getByText("占配额 1 MiB 的 0%").waitFor();
  await close();
});

test("an old copy of the store raises an alarm in both languages", async (t) => {
  const parent = await mkdtemp(join(tmpdir(), "quorate-kept-"));
  const world = await startFixture(1, [], parent);
  t.after(() => world.end().then(() => rmdir(parent)));
  const [home] = await readdir(parent);
  // The node cannot read this copy, so it cannot tell that it is redundant.
  await writeFile(join(parent, home, "1", "sled", "store.bad.1"), "unreadable");
  const { page, close } = await world.enter("/console/cluster");
  await alarm(page, "An old copy of the data store takes up disk space.").waitFor(DETECTION);
  await button(page, "中文").click();
  await alarm(page, "数据存储的旧副本仍占用磁盘空间。").waitFor();
  await page.goto("/console/");
  await page.getByText("不再需要该副本时，请删除其目录。").waitFor(DETECTION);
  await close();
});

const skip = process.getuid() !== 0 && "only root can mount a small disk";

test("a full disk raises the banner and the alarm, and a publish explains it", { skip }, async (t) => {
  const disk = await mkdtemp(join(tmpdir(), "quorate-disk-"));
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=32m", "tmpfs", disk]);
  let world;
  t.after(async () => {
    await world?.end();
    execFileSync("umount", ["-l", disk]);
    await rmdir(disk);
  });
  world = await startFixture(1, ["--raft-segment-bytes", "256KiB"], disk);
  await world.server.publish("app.txt", "1", { type: "text" });
  const { page, close } = await world.enter("/console/cluster");
  const banner = page.getByRole("region", { name: "Cluster status" }).getByText("Storage failure");
  const diskUse = (name) => page.getByRole("cell", { name });
  await diskUse(/^\d\d?% of 32 MiB$/).waitFor();
  assert.equal(await banner.count(), 0);

  const filler = join(disk, "filler");
  await assert.rejects(writeFile(filler, Buffer.alloc(32 << 20)), { code: "ENOSPC" });
  await diskUse("100% of 32 MiB").waitFor();
  // The log has preallocated space, which these writes use up.
  const content = (mark) => String(mark).padEnd(64 << 10, "x");
  const tryWrite = () => world.server.publish("fill.txt", content(Math.random())).catch(String);
  await until("a rejected write", async () => (await tryWrite()).includes("disk full"));
  await banner.waitFor(DETECTION);
  const failure = alarm(page, "This node cannot write to its disk.");
  await failure.getByText("Details").click();
  await failure.getByText("free space on the disk of the data directory").waitFor();

  await page.goto(configUrl("app.txt"));
  const dialog = await reviewEdit(page, "app.txt", content("edited"));
  await button(dialog, "Publish").click();
  await dialog.getByText("The disk is full, so nothing was changed.").waitFor();
  await rm(filler);
  await banner.waitFor({ state: "detached", ...DETECTION });
  await button(dialog, "Publish").click();
  await dialog.waitFor({ state: "detached" });
  await close();
});
