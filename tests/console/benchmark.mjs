// Measures console latency with 100,000 configs and 10,000 services, and the server load caused by open pages.
// Prints measurements without asserting on them.
//
//   cargo build --release && QUORATE_BINARY=target/release/quorate node tests/console/benchmark.mjs

import { readFile } from "node:fs/promises";
import { setTimeout as pause } from "node:timers/promises";

import { startFixture } from "./user_actions.mjs";

const CONFIGS = 100_000;
const SERVICES = 10_000;
const CONCURRENCY = 50;
const ROUNDS = 3;
const PAGES = 10;
const WINDOW_MS = 30_000;
/** Time for a node to finish its background work after the data is loaded. */
const SETTLED_MS = 15_000;
/** Delay added to responses while typing is measured. */
const RESPONSE_DELAY_MS = 3000;
const KEYSTROKE_INTERVAL_MS = 200;
/** Linux reports CPU time in hundredths of a second. */
const TICKS_PER_S = 100;

/** Registers services with one instance each, without health checks. */
async function register({ request, ports }, count) {
  const one = async (at) => {
    const service = { serviceName: `service-${at}`, groupName: "DEFAULT_GROUP" };
    await request("POST", "/nacos/v3/admin/ns/instance", {
      ...service,
      ip: "127.0.0.1",
      port: ports[0],
      ephemeral: "false",
    });
    const cluster = { clusterName: "DEFAULT", checkPort: "80", useInstancePort4Check: "true" };
    await request("PUT", "/nacos/v3/admin/ns/cluster", { ...service, ...cluster, healthChecker: '{"type":"NONE"}' });
  };
  for (let from = 0; from < count; from += CONCURRENCY) {
    await Promise.all(Array.from({ length: Math.min(CONCURRENCY, count - from) }, (_, at) => one(from + at)));
  }
}

const timed = async (act) => {
  const startedAt = performance.now();
  await act();
  return Math.round(performance.now() - startedAt);
};

/** Measures, several times, the delay from clicking a list's sidebar link until its rows appear. */
async function firstRows(page, list, row) {
  const all = [];
  for (let round = 0; round < ROUNDS; round += 1) {
    await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Cluster" }).click();
    await page.getByRole("heading", { name: "Cluster" }).first().waitFor({ state: "attached" });
    const show = async () => {
      await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: list }).click();
      await page.getByRole("link", { name: row }).first().waitFor();
    };
    all.push(await timed(show));
  }
  return all.join(", ");
}

/** Measures the slowest of ten keystrokes in a filter while requests are in flight. */
async function typing(page) {
  await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Configurations" }).click();
  let held = 0;
  const hold = async (route) => {
    held += 1;
    await pause(RESPONSE_DELAY_MS);
    await route.continue();
  };
  await page.route("**/quorate/v1/configs?*", hold);
  const box = page.getByRole("searchbox", { name: "Data ID" });
  let slowest = 0;
  for (const letter of "item-04242") {
    const took = await timed(async () => {
      const before = await box.inputValue();
      await box.press(letter);
      if ((await box.inputValue()) !== before + letter) throw new Error(`${letter} did not appear after ${before}`);
    });
    slowest = Math.max(slowest, took);
    await pause(KEYSTROKE_INTERVAL_MS);
  }
  if (held === 0) throw new Error("no response was delayed");
  await page.unroute("**/quorate/v1/configs?*");
  return slowest;
}

/** Returns the CPU time that a process has used, in seconds. */
async function cpuSeconds(pid) {
  const [, rest] = (await readFile(`/proc/${pid}/stat`, "utf8")).split(") ");
  const fields = rest.split(" ");
  return (Number(fields[11]) + Number(fields[12])) / TICKS_PER_S;
}

async function cpuShare(pid) {
  const before = await cpuSeconds(pid);
  const startedAt = performance.now();
  await pause(WINDOW_MS);
  return ((await cpuSeconds(pid)) - before) / ((performance.now() - startedAt) / 1000);
}

/** Measures the load that open pages put on an idle node. */
async function openPages(world) {
  const opened = [];
  for (let at = 0; at < PAGES; at += 1) opened.push(await world.enter("/console/configs"));
  for (const { page } of opened) {
    await page
      .getByRole("link", { name: /^item-/ })
      .first()
      .waitFor();
    // A hidden tab should send no requests.
    if (await page.evaluate(() => document.hidden)) throw new Error("a page is hidden");
  }
  await pause(SETTLED_MS);
  const [pid] = world.server.pids;
  const open = await cpuShare(pid);
  for (const it of opened) await it.close();
  return [open, await cpuShare(pid)].map((part) => `${(part * 100).toFixed(2)} %`);
}

const world = await startFixture();
try {
  const { server } = world;
  const filled = await timed(() => server.fill("", CONFIGS));
  const [open, closed] = await openPages(world);
  console.log(`${PAGES} open pages: the node uses ${open} of a core, and ${closed} without them`);
  const registered = await timed(() => register(server, SERVICES));
  console.log(`${CONFIGS} configurations were written in ${filled} ms, ${SERVICES} services in ${registered} ms`);
  const { page, close } = await world.enter("/console/cluster");
  console.log(`first rows of configurations: ${await firstRows(page, "Configurations", /^item-/)} ms`);
  console.log(`first rows of services: ${await firstRows(page, "Services", /^service-/)} ms`);
  console.log(`overview: ${await firstRows(page, "Overview", /^item-/)} ms`);
  console.log(
    `keystroke in a filter while each response takes ${RESPONSE_DELAY_MS} ms: ${await typing(page)} ms at most`,
  );
  await close();
} finally {
  await world.end();
}
