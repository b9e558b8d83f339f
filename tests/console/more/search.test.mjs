// Search by key, Reveal, and the places that the search text must not reach.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { logIn, logOut } from "../browser.mjs";
import { assertAccessible, auditRecords, button, createUser, enterAs } from "../management.mjs";
import { NAME, PASSWORD, until } from "../server.mjs";
import { editor, searchBox, startFixture } from "../user_actions.mjs";

const SECRET = "Hunter2pass";

let world;
before(async () => {
  world = await startFixture();
  const { server } = world;
  await server.publish("secrets.json", "{}", { groupName: "QUORATE", type: "json" });
  await server.publish("db.yaml", `db:\n  password: ${SECRET}\n`, { type: "yaml" });
  await server.publish("pool.yaml", "db:\n  pool:\n    maxSize: 5\n", { type: "yaml", namespaceId: "dev" });
  await server.publish("broken.yaml", "db.pool.max_size: [\n", { namespaceId: "dev" });
  const instance = { serviceName: "billing", ip: "127.0.0.1", port: server.ports[0], ephemeral: false };
  await server.request("POST", "/nacos/v1/ns/instance", instance);
});
after(() => world?.end());

function recordUrls(page) {
  const urls = [];
  page.on("request", (it) => urls.push(it.url()));
  page.on("framenavigated", (it) => urls.push(it.url()));
  return urls;
}

test("a secret is found by one audited reveal, and reaches no URL or storage", async () => {
  const { page, close } = await world.enter("/console/search", { bypassCSP: true });
  const urls = recordUrls(page);
  await searchBox(page).fill(SECRET);
  await page.getByText("masked values and comments were not searched").waitFor();
  await page.getByText("No results").waitFor();
  await assertAccessible(page);
  await button(page, "Reveal").click();
  await page.getByRole("link", { name: `password: ${SECRET}` }).waitFor();
  await assertAccessible(page);
  await until("the audit record", async () => (await auditRecords(world.server, "config reveal")).length === 1);
  await page.keyboard.press("Control+k");
  await page.keyboard.type("Hunter2");
  await button(page, "Reveal").click();
  await page.getByRole("link", { name: `password: ${SECRET}` }).click();
  await editor(page, "db.yaml").waitFor();
  await page.goBack();
  await button(page, "Reveal").waitFor();
  assert.equal(await searchBox(page).inputValue(), "Hunter2");
  assert.equal(urls.filter((it) => it.includes("reveal=true")).length, 2);
  const stored = await page.evaluate(() => JSON.stringify([localStorage, sessionStorage, history.state]));
  assert.doesNotMatch(urls.join() + stored, /Hunter/);
  await logOut(page);
  await logIn(page, NAME, PASSWORD);
  assert.equal(await searchBox(page).inputValue(), "");
  await close();
});

test("a key is found in another spelling", async () => {
  const { page, close } = await world.enter("/console/search", { bypassCSP: true });
  await searchBox(page).fill("db.pool.max-size");
  await page.locator("mark", { hasText: "maxSize" }).waitFor();
  await page.getByText("could not be parsed: 1.").waitFor();
  await assertAccessible(page);
  await close();
});

test("the config list passes its filter to the search, which finds services by name and address", async () => {
  const { page, close } = await world.enter("/console/configs?q=BILL");
  await page.getByRole("link", { name: "Search contents" }).click();
  const service = page.getByRole("link", { name: /billing.*Service/ });
  await service.waitFor();
  await searchBox(page).fill("127.9");
  await page.getByText("No results").waitFor();
  await searchBox(page).fill("127.0");
  assert.doesNotMatch(await service.getAttribute("href"), /127/);
  await close();
});

test("a user with only masked read learns of skipped values, but cannot reveal them", async () => {
  await createUser(world.server, "support", { "public:*:config/*": "m" });
  const { page, close } = await enterAs(world, "support", "/console/search");
  await searchBox(page).fill("absent");
  await page.getByText("Searching them requires read permission.").waitFor();
  assert.equal(await button(page, "Reveal").count(), 0);
  await close();
});

test("a proxy's 404 or 405 never moves the text into a URL", async () => {
  for (const status of [404, 405]) {
    const { page, close } = await world.enter("/console/search");
    const urls = recordUrls(page);
    await page.route("**/quorate/v1/search?*", (route) => route.fulfill({ status, json: { status } }));
    await searchBox(page).fill(SECRET);
    await page.getByText("A proxy must allow POST").waitFor();
    assert.doesNotMatch(urls.join(), /Hunter/);
    await close();
  }
});

test("a proxy's 404 does not turn masking off", async () => {
  const { page, close } = await world.enter("/console/configs");
  await page.route("**/quorate/v1/configs/diff?*", (route) => route.fulfill({ status: 404 }));
  await page.getByRole("link", { name: "db.yaml" }).click();
  await page.getByText("HTTP 404").waitFor();
  assert.equal(await page.getByText(SECRET).count(), 0);
  await close();
});

test("a match stays selected in the masked view and after a reveal", async () => {
  const content = `# mail\n\nmail:\n  password: Other2pass\n  relay:\n    host: smtp1\n    port: 25\n`;
  await world.server.publish("mail.yaml", content, { type: "yaml" });
  for (const isRevealed of [false, true]) {
    const { page, close } = await world.enter("/console/search");
    await searchBox(page).fill("smtp1");
    const selected = (text) => page.locator(".cm-activeLine").getByText(text).waitFor();
    if (isRevealed) await button(page, "Reveal").click();
    await page.getByRole("link", { name: isRevealed ? "host: smtp1" : "host = smtp1" }).click();
    await selected("smtp1");
    await button(page, "Reveal and edit").click();
    await page.getByText("Other2pass").waitFor();
    await selected("smtp1");
    await close();
  }
});

test("only a user who may not read the whole scope is told that results may be partial", async () => {
  await createUser(world.server, "team", { "public:DEFAULT_GROUP:config/*": "r" });
  for (const path of ["/console/search", "/console/configs?unused=30d"]) {
    for (const user of ["team", undefined]) {
      const { page, close } = await (user ? enterAs(world, user, path) : world.enter(path));
      if (path === "/console/search") await searchBox(page).fill("password");
      else await page.getByRole("button", { name: "Show anyway" }).click();
      await page.getByRole("link", { name: /\.yaml/ }).first().waitFor();
      assert.equal(await page.getByText("Configurations that you cannot read").count(), user ? 1 : 0, path);
      await close();
    }
  }
});
