// The status banner and the cluster page during outages. Nodes are frozen with SIGSTOP and resumed afterward.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";

import { accessibilityViolations, logIn, open } from "../browser.mjs";
import { startFixture, editor } from "../user_actions.mjs";
import { NAME, PASSWORD, start, until } from "../server.mjs";

const DETECTION = { timeout: 30_000 };
const RECOVERY_COMMANDS = ["quorate backup --stale FILE", "quorate cluster recover --data-dir DIR"];

let world;
let server;
const cluster = async () => JSON.parse(await server.request("GET", "/quorate/v1/cluster"));
const healthy = () =>
  until("three reachable voters", async () => {
    const status = JSON.parse(await server.request("GET", "/quorate/v1/status"));
    return status.faultTolerance === 1 && status.hasLeader && !status.isStale;
  });
const freeze = (index) => process.kill(server.pids[index], "SIGSTOP");
const resumeAll = () => server.pids.forEach((pid) => process.kill(pid, "SIGCONT"));
const banner = (page) => page.getByRole("region", { name: "Cluster status" });
const openPage = (page, name) => page.getByRole("navigation", { name: "Main" }).getByRole("link", { name }).click();

before(async () => {
  world = await startFixture(3);
  server = world.server;
  await healthy();
});
afterEach(async () => {
  resumeAll();
  await healthy();
});
after(() => world?.end());

test("the cluster page shows every node's lag when a follower serves it", async () => {
  const follower = (await cluster()).members.find((it) => it.role === "follower");
  const { page, close } = await open(world.browser, `http://${follower.http}`);
  await page.goto("/console/cluster");
  await logIn(page, NAME, PASSWORD);
  await page.getByRole("row", { name: "This node" }).getByText("Follower").waitFor();
  await page.getByRole("cell", { name: "In sync" }).nth(2).waitFor();
  assert.equal(await banner(page).count(), 0);
  await close();
});

test("every page warns when one more failure would lose quorum", async () => {
  const { page, close } = await world.enter("/console/");
  await page.getByRole("group", { name: "Fault tolerance" }).getByText("1 node can fail").waitFor();
  freeze(2);
  await page.getByText("No node can fail").waitFor(DETECTION);
  for (const name of ["Configurations", "Services", "Namespaces", "Cluster"]) {
    await openPage(page, name);
    await page.getByRole("heading", { name, exact: true }).waitFor();
    await banner(page).getByText("2 of 3 voting nodes are reachable. One more failure").waitFor(DETECTION);
  }
  const down = (await cluster()).members.find((it) => !it.isReachable);
  await page.getByText(`Cannot reach ${down.http}.`).waitFor();
  resumeAll();
  await banner(page).waitFor({ state: "detached", ...DETECTION });
  await close();
});

test("pages render under a red banner without quorum, also after a reload and in Chinese", async () => {
  await server.publish("stale.txt", "last known", { type: "text" });
  const { nodeId, members } = await cluster();
  const { page, close } = await world.enter("/console/configs", { bypassCSP: true });
  await page.getByRole("link", { name: "stale.txt" }).waitFor();
  freeze(1);
  freeze(2);
  await banner(page).getByText("Quorum lost").waitFor(DETECTION);
  await page.reload();
  await banner(page).locator(".bad").getByText("Only 1 of 3 voting nodes").waitFor();
  await page.getByRole("link", { name: "stale.txt" }).click();
  await editor(page, "stale.txt").getByText("last known").waitFor();
  await openPage(page, "Namespaces");
  assert.ok(await page.getByRole("button", { name: "New namespace" }).isDisabled());
  await openPage(page, "Overview");
  await page.getByRole("region", { name: "Recent changes" }).getByText("stale.txt").waitFor();
  await banner(page).getByRole("link", { name: "View nodes" }).click();
  await page.getByRole("cell", { name: "Unreachable" }).nth(1).waitFor();
  assert.deepEqual(await accessibilityViolations(page), []);
  await page.getByRole("button", { name: "中文" }).click();
  await page.getByText("多数节点不可达。").waitFor();
  const alarm = await page.getByRole("alert").filter({ hasText: "请启动这些节点" }).innerText();
  for (const { http } of members.filter((it) => it.id !== nodeId)) assert.ok(alarm.includes(http), alarm);
  const untranslated = RECOVERY_COMMANDS.reduce((text, command) => text.replace(command, ""), alarm);
  assert.doesNotMatch(untranslated, /[a-z]/i);
  await close();
});

test("the overview and the cluster page have all steps of a recovery, in both languages", async () => {
  const { page, close } = await world.enter("/console/cluster");
  await page.getByRole("row", { name: "This node" }).waitFor();
  freeze(1);
  freeze(2);
  const assertRemedy = async (steps) => {
    const commands = page.getByRole("main").locator("code").filter({ hasText: /^quorate (backup|cluster)/ });
    await commands.first().waitFor(DETECTION);
    assert.deepEqual(await commands.allInnerTexts(), RECOVERY_COMMANDS);
    const remedy = await commands.first().locator("..").innerText();
    assert.match(remedy, steps);
    assert.doesNotMatch(remedy, /`/);
  };
  for (const [overview, clusterPage, steps] of [
    ["Overview", "Cluster", /newer than any backup.*stop all nodes.*highest revision.*restore its backup/],
    ["概览", "集群管理", /比备份更新.*停止所有节点.*版本号最高.*恢复其备份/],
  ]) {
    for (const name of [overview, clusterPage]) {
      await page.getByRole("navigation").getByRole("link", { name, exact: true }).click();
      await page.getByRole("heading", { name, exact: true }).waitFor();
      await assertRemedy(steps);
    }
    if (overview === "Overview") await page.getByRole("button", { name: "中文" }).click();
  }
  await close();
});

test("a banner appears while the serving node does not respond, and the page recovers", async () => {
  const { page, close } = await world.enter("/console/configs?q=recovered");
  await page.getByText("No results").waitFor();
  freeze(0);
  await banner(page).locator(".bad").getByText("Server unreachable").waitFor(DETECTION);
  resumeAll();
  await banner(page).waitFor({ state: "detached", ...DETECTION });
  await healthy();
  await server.publish("recovered.txt", "x", { type: "text" });
  await page.getByRole("link", { name: "recovered.txt" }).waitFor();
  await close();
});

test("a single node has no banner until it stops", async () => {
  const single = await start(1);
  let isStopped = false;
  try {
    const { page, close } = await open(world.browser, single.address);
    await page.goto("/console/");
    await logIn(page, NAME, PASSWORD);
    await page.getByText("Single node, no redundancy").waitFor();
    assert.equal(await banner(page).count(), 0);
    isStopped = true;
    await single.stop();
    await banner(page).getByText("Server unreachable").waitFor(DETECTION);
    assert.equal(await page.getByText("Healthy", { exact: true }).count(), 0);
    await close();
  } finally {
    if (!isStopped) await single.stop();
  }
});
