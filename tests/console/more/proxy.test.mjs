// The console behind nginx, under path prefixes and with another context path.

import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { launch, loggedInAs, loginForm, logIn, logOut, open } from "../browser.mjs";
import { CLIENT, CLIENT_SECRET, startProvider } from "../issuers.mjs";
import { startNginx } from "../nginx.mjs";
import { NAME, PASSWORD, start } from "../server.mjs";

let [home, browser, provider, cluster, other] = [];

before(async () => {
  home = await mkdtemp(join(tmpdir(), "quorate-proxy-"));
  provider = await startProvider();
  const secrets = join(home, "secrets");
  await writeFile(secrets, `${provider.url} ${CLIENT} ${CLIENT_SECRET}\n`);
  [browser, cluster, other] = await Promise.all([
    launch(),
    start(3),
    start(1, ["--context-path", "/config/center", "--issuer-secret-file", secrets]),
  ]);
  for (const server of [cluster, other]) await server.publish("app.yaml", "port: 1\n", { type: "yaml" });
});
after(async () => {
  await browser?.close();
  await Promise.all([cluster?.stop(), other?.stop()]);
  provider?.stop();
  await rm(home, { recursive: true });
});

/** Logs in from `entry`, opens the editor, reloads and logs out. Every request must stay below `prefix`. */
async function journey(address, entry, prefix) {
  const { page, close } = await open(browser, address, { ignoreHTTPSErrors: true });
  await page.goto(entry);
  await loginForm(page).waitFor();
  const failed = [];
  page.on("response", (response) => {
    const isInside = new URL(response.url()).pathname.startsWith(`${prefix}/`);
    if (!isInside || response.status() >= 400) failed.push(`${response.status()} ${response.url()}`);
  });
  await logIn(page, NAME, PASSWORD);
  await page.getByRole("link", { name: "app.yaml" }).click();
  const editor = page.locator(".cm-content").getByText("port: 1");
  await editor.waitFor();
  assert.equal(new URL(page.url()).pathname, `${prefix}/console/config`);
  await page.reload();
  await editor.waitFor();
  const cookies = await page.context().cookies();
  assert.deepEqual(
    cookies.map(({ path, secure }) => ({ path, secure })),
    [{ path: `${prefix}/`, secure: address.startsWith("https:") }],
  );
  assert.deepEqual(failed, []);
  await logOut(page);
  assert.deepEqual(await page.context().cookies(), []);
  await close();
}

const BOOKMARK = "#/configurationManagement";

for (const [title, location, entry, prefix, isTls] of [
  ["forwards only /nacos/", "/nacos/ { proxy_pass http://quorate; }", `/nacos/${BOOKMARK}`, "/nacos"],
  ["terminates TLS", "/nacos/ { proxy_pass http://quorate; }", `/nacos/${BOOKMARK}`, "/nacos", true],
  ["removes a prefix", "/ops/q/ { proxy_pass http://quorate/; }", `/ops/q/${BOOKMARK}`, "/ops/q"],
  ["maps a prefix to /nacos/", "/ops/ { proxy_pass http://quorate/nacos/; }", `/ops/${BOOKMARK}`, "/ops"],
  ["keeps a prefix", "/quorate/ { proxy_pass http://quorate; }", "/quorate/console/configs/", "/quorate"],
]) {
  test(`the console works behind a proxy that ${title}`, async (context) => {
    const nginx = await startNginx(`location ${location}`, { upstream: cluster.addresses, isTls });
    context.after(nginx.stop);
    await journey(nginx.address, entry, prefix);
  });
}

test("links and requests stay on the host when the URL starts with two slashes", async (context) => {
  const nginx = await startNginx("location /ops/ { proxy_pass http://quorate/; }", { upstream: cluster.addresses });
  context.after(nginx.stop);
  const { page, close } = await open(browser, nginx.address);
  await page.goto(`${nginx.address}//ops/console/configs`);
  await loginForm(page).waitFor();
  await logIn(page, NAME, PASSWORD);
  const link = await page.getByRole("link", { name: "app.yaml" }).getAttribute("href");
  assert.match(link, /^\/ops\/console\/config\?/);
  assert.equal(page.url(), `${nginx.address}/ops/console/configs`);
  await close();
});

test("the console works with another context path, directly and behind a proxy", async (context) => {
  const nginx = await startNginx(`location /config/center/ { proxy_pass ${other.address}; }`);
  context.after(nginx.stop);
  await journey(other.address, `/config/center/${BOOKMARK}`, "");
  await journey(nginx.address, `/config/center/${BOOKMARK}`, "/config/center");
});

test("two clusters on one host name keep separate sessions", async (context) => {
  const nginx = await startNginx(
    `location /a/ { proxy_pass ${cluster.address}/; } location /b/ { proxy_pass ${other.address}/; }`,
  );
  context.after(nginx.stop);
  const consoles = [cluster.address, other.address, `${nginx.address}/a`, `${nginx.address}/b`];
  const { page, close } = await open(browser, nginx.address, { others: consoles });
  for (const address of consoles) {
    await page.goto(`${address}/console/configs`);
    await loginForm(page).waitFor();
    await logIn(page, NAME, PASSWORD);
    await loggedInAs(page, NAME).waitFor();
  }
  for (const address of consoles) {
    await page.goto(`${address}/console/configs`);
    await loggedInAs(page, NAME).waitFor();
    await logOut(page);
  }
  await close();
});

test("OIDC login returns to the bookmarked page below the prefix and survives a reload", async (context) => {
  const nginx = await startNginx(`location /ops/ { proxy_pass ${other.address}/config/center/; }`);
  context.after(nginx.stop);
  provider.open(`${nginx.address}/ops`);
  await other.run("role", "grant", "shop", "public:*:*", "r");
  const mapping = ["--audience", CLIENT, "--claim", "groups=shop", "--role", "shop", "--login"];
  await other.run("issuer", "add", "sso", "--url", provider.url, ...mapping);
  const { page, close } = await open(browser, nginx.address, { others: [provider.url] });
  await page.goto(`/ops/${BOOKMARK}?dataId=app`);
  await page.getByRole("button", { name: "Log in with sso" }).click();
  await page.getByRole("button", { name: "Sign in as ada" }).click();
  await page.getByRole("link", { name: "app.yaml" }).waitFor();
  await page.reload();
  await page.getByRole("link", { name: "app.yaml" }).waitFor();
  assert.equal(page.url(), `${nginx.address}/ops/console/configs?q=app`);
  await close();
});
