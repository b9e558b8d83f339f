// OIDC browser login: the normal flow, and rejection of invalid provider responses.

import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { accessibilityViolations, launch, logIn, open } from "./browser.mjs";
import { CLIENT, CLIENT_SECRET, startMock, startProvider } from "./issuers.mjs";
import { editor, write } from "./user_actions.mjs";
import { NAME, PASSWORD, start } from "./server.mjs";

let [home, server, browser, provider] = [];

const addIssuer = (name, url, claim = "groups=shop") =>
  server.run("issuer", "add", name, "--url", url, "--audience", CLIENT, "--claim", claim, "--role", "keepers", "--login");

before(async () => {
  home = await mkdtemp(join(tmpdir(), "quorate-issuer-"));
  const secrets = join(home, "secrets");
  provider = await startProvider();
  await writeFile(secrets, `${provider.url} ${CLIENT} ${CLIENT_SECRET}\n`);
  [browser, server] = await Promise.all([launch(), start(1, ["--issuer-secret-file", secrets])]);
  provider.open(server.address);
  await server.run("role", "grant", "keepers", "public:*:*", "rw");
});
after(async () => {
  await browser?.close();
  await server?.stop();
  provider?.stop();
  await rm(home, { recursive: true });
});

test("OIDC login succeeds, and access ends when the issuer is removed", async () => {
  await server.publish("till.yaml", "open: true\n", { type: "yaml" });
  await addIssuer("sso", provider.url);
  const { page, close } = await open(browser, server.address, { others: [provider.url] });
  await page.goto("/console/configs?q=till");
  await page.getByRole("button", { name: "Log in with sso" }).click();
  await page.getByRole("button", { name: "Sign in as ada" }).click();
  await page.getByRole("link", { name: "till.yaml" }).click();
  await write(page, editor(page, "till.yaml"), "open: false\n");
  await page.getByText("sso ada", { exact: true }).waitFor();
  await server.run("issuer", "remove", "sso");
  const login = page.getByRole("dialog", { name: "Log in" });
  await login.waitFor();
  // Restoring the role mapping would make the session valid again.
  await page.context().clearCookies({ name: /^quorate-/ });
  await addIssuer("sso", provider.url);
  await page.reload();
  // A user with a session at the provider returns immediately to the same view.
  await page.getByRole("button", { name: "Log in with sso" }).click();
  await editor(page, "till.yaml").getByText("open: false").waitFor();
  await page.getByRole("button", { name: "Review and publish" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Publish" }).click();
  await page.getByRole("main").getByText(/\bsso ada\b/).first().waitFor();
  assert.doesNotMatch(page.url(), /code|state/);
  await close();
  const kept = await server.request("GET", "/v3/console/cs/config", { dataId: "till.yaml", groupName: "DEFAULT_GROUP" });
  assert.equal(JSON.parse(kept).data.createUser, "sso ada (248289761001)");
  await server.run("issuer", "remove", "sso");
});

test("a forged callback shows no provider error, and login works after Back", async () => {
  await addIssuer("sso", provider.url);
  const { page, close } = await open(browser, server.address, { others: [provider.url] });
  await page.goto("/console/configs");
  const go = page.getByRole("button", { name: "Log in with sso" });
  await go.click();
  await page.getByRole("button", { name: "Sign in as ada" }).waitFor();
  await page.goto("/console/login?error=x&error_description=Call+this+number&state=another");
  await page.getByText("This login was not started in this tab").waitFor();
  assert.equal(await page.getByText("Call this number").count(), 0);
  // Simulate a restore from the back/forward cache.
  await page.route("**/login/begin", () => undefined);
  await go.click();
  await page.locator("button[disabled]", { hasText: "Log in with sso" }).waitFor();
  await page.evaluate(() => dispatchEvent(new PageTransitionEvent("pageshow", { persisted: true })));
  await page.locator("button:enabled", { hasText: "Log in with sso" }).waitFor();
  await close();
  await server.run("issuer", "remove", "sso");
});

test("the authorization request uses the form's redirect URIs and scopes", async (context) => {
  const mock = await startMock();
  context.after(mock.stop);
  const { page, close } = await open(browser, server.address);
  await page.goto("/console/access?tab=providers");
  await logIn(page, NAME, PASSWORD);
  await page.getByRole("button", { name: "Add identity provider" }).click();
  const form = page.getByRole("dialog", { name: "Add identity provider" });
  await form.getByLabel("Name", { exact: true }).fill("shop's(2)");
  await form.getByLabel("Issuer URL").fill(`${mock.url}/formed`);
  await form.getByLabel("Client ID").fill(CLIENT);
  await form.getByLabel("Additional scopes").fill(" offline_access  shop:read ");
  await form.getByLabel("Key 1").fill("groups");
  await form.getByLabel("Value 1").fill("shop");
  await form.getByLabel("keepers").check();
  const shown = await form.getByRole("group", { name: "Redirect URIs" }).locator("code").allTextContents();
  assert.deepEqual(await accessibilityViolations(page), []);
  await form.getByRole("button", { name: "Create" }).click();
  await page.getByRole("row", { name: "shop's(2)" }).waitFor();
  const beginLogin = async () => new URL((await send("begin", { issuer: "shop's(2)" })).address).searchParams;
  const alone = await beginLogin();
  assert.match(alone.get("scope"), /^openid .*\boffline_access shop:read$/);
  await addIssuer("another", `${mock.url}/another`);
  const addresses = [alone, await beginLogin()].map((it) => it.get("redirect_uri"));
  assert.deepEqual(addresses, shown);
  await page.getByRole("row", { name: "another" }).getByRole("button", { name: "Delete" }).click();
  const confirmation = page.getByRole("dialog", { name: "Delete identity provider another?" });
  await confirmation.getByRole("button", { name: "Delete identity provider" }).click();
  await page.getByRole("row", { name: "another" }).waitFor({ state: "detached" });
  await close();
  await server.run("issuer", "remove", "shop's(2)");
});

/** Performs the console's login requests with the given origin. */
async function send(path, json, page = server.address) {
  const headers = { Origin: page, "Content-Type": "application/json" };
  const body = JSON.stringify(json);
  const response = await fetch(`${server.address}/quorate/v1/login/${path}`, { method: "POST", headers, body });
  return { status: response.status, ...(await response.json()) };
}

test("invalid provider responses are rejected with a specific error", async (context) => {
  const mock = await startMock();
  context.after(mock.stop);
  await addIssuer("good", `${mock.url}/good`);
  const { address, kept } = await send("begin", { issuer: "good" });
  const request = new URL(address).searchParams;
  assert.equal(request.get("redirect_uri"), `${server.address}/console/login`);
  assert.equal(request.get("code_challenge_method"), "S256");
  assert.ok(!address.includes(kept.verifier));
  const { nonce, state } = kept;
  const end = (more = {}) => send("end", { kept, code: "c", state, iss: null, ...more });

  mock.claims = () => ({ nonce });
  const done = await end();
  assert.deepEqual([done.status, done.username, done.globalAdmin], [200, "good 7", false]);
  const read = await fetch(`${server.address}/quorate/v1/me?accessToken=${done.accessToken}`);
  assert.deepEqual((await read.json()).namespaces, { public: "rw" });
  assert.deepEqual(mock.shown, [undefined], "the secret is for another issuer, which has a client of the same name");

  const claims = [
    [() => ({ nonce, aud: "another" }), "audience"],
    [() => ({ nonce, aud: [CLIENT, "another"], azp: "another" }), "azp"],
    [() => ({ nonce: "of another login" }), "nonce"],
    [() => ({}), "nonce"],
    [(now) => ({ nonce, exp: now - 100 }), "expired"],
    [() => ({ nonce, iss: "https://issuer.example" }), "unknown issuer"],
    [() => ({ nonce, groups: ["all"] }), "no role mapping matches"],
    [() => ({ nonce, sub: "" }), "sub"],
  ];
  for (const [makeClaims, reason] of claims) {
    mock.claims = makeClaims;
    const { status, message } = await end();
    assert.equal(status, 403, message);
    assert.ok(message.startsWith("good: ") && message.includes(reason), `${reason}: ${message}`);
  }
  mock.claims = () => ({ nonce });
  for (const [signer, reason] of [
    ["none", "not signed with"],
    ["HS256", "not signed with"],
    ["impostor", "signature"],
    ["unknown", "signing key not found"],
  ]) {
    mock.signer = signer;
    const { status, message } = await end();
    assert.ok(status === 403 && message.includes(reason), `${signer}: ${status} ${message}`);
  }
  mock.signer = "known";
  assert.match((await end({ state: "another" })).message, /state/);
  assert.match((await end({ iss: "https://issuer.example" })).message, /different issuer/);
  const foreign = await send("begin", { issuer: "good" }, "http://elsewhere.example");
  assert.deepEqual([foreign.status, foreign.address], [403, undefined]);

  const oversized = (response) => response.end(`{"x":"${"x".repeat(1 << 20)}"}`);
  const redirecting = (response, elsewhere) => response.writeHead(302, { Location: elsewhere }).end();
  const rejecting = (response) => response.writeHead(400).end(`{"error":"invalid_grant"}`);
  const unresponsive = () => undefined;
  const faults = [
    [oversized, "length limit"],
    [redirecting, "302"],
    [rejecting, "invalid_grant"],
    [(response) => response.end("<html>"), "token: expected"],
  ];
  for (const [fault, reason] of faults) {
    mock.faults = { "good/token": fault };
    const { status, message } = await end();
    assert.ok(status === 502 && message.includes(reason), `${reason}: ${status} ${message}`);
  }
  assert.match(await server.run("audit", "--refused"), /login.*good/);
  // Each case uses a new issuer, so nothing is cached for it.
  const first = { oversized: "length limit", redirecting: "302", rejecting: "400", unresponsive: "no response within", mismatched: "declares the issuer" };
  const mismatched = (response) => response.end(`{"issuer":"https://issuer.example"}`);
  // The providers break after they were added: `issuer add` rejects one that declares another issuer.
  for (const name of Object.keys(first)) await addIssuer(name, `${mock.url}/${name}`);
  mock.faults = { oversized, redirecting, rejecting, unresponsive, mismatched };
  const beginLogin = async ([name, reason]) => {
    const { status, message } = await send("begin", { issuer: name });
    assert.ok(status === 502 && message.includes(reason), `${name}: ${status} ${message}`);
  };
  await Promise.all(Object.entries(first).map(beginLogin));
  mock.faults = {};
  mock.about = { authorization_endpoint: "http://elsewhere.example/login" };
  await addIssuer("astray", `${mock.url}/astray`);
  await beginLogin(["astray", "authorization endpoint"]);
  assert.equal(mock.elsewhere, 0, "redirects are not followed");
});

test("login tolerates missing names and queues concurrent requests", async (context) => {
  const mock = await startMock();
  context.after(mock.stop);
  mock.about = { userinfo_endpoint: `${mock.url}/plain/userinfo` };
  await addIssuer("plain", `${mock.url}/plain`);
  const { kept } = await send("begin", { issuer: "plain" });
  const { nonce, state } = kept;
  // With several issuers, the callback must include `iss` or use the issuer's own redirect URI.
  const end = (code = "c") => send("end", { kept, code, state, iss: `${mock.url}/plain` });
  mock.claims = () => ({ nonce });
  mock.faults = { "plain/userinfo": (response) => response.writeHead(500).end() };
  assert.equal((await end()).username, "plain 7");
  mock.faults = { "plain/userinfo": (response) => response.end(`{"sub":"8","name":"eve"}`) };
  const other = await end();
  assert.ok(other.status === 403 && other.message.includes("different subjects"), other.message);
  mock.faults = { "plain/userinfo": (response) => response.end(`{"sub":"7","name":"ada"}`) };
  const concurrent = await Promise.all(Array.from({ length: 40 }, () => end()));
  assert.deepEqual([...new Set(concurrent.map((it) => it.username))], ["plain ada (7)"]);
  // After repeated invalid codes, the server stops forwarding them to the provider.
  mock.faults = { "plain/token": (response) => response.writeHead(400).end(`{"error":"invalid_grant"}`) };
  for (let guess = 0; guess < 10; guess++) assert.equal((await end(`guess-${guess}`)).status, 502);
  const refused = await end("one more");
  assert.ok(refused.status === 403 && refused.message.includes("too many invalid authorization codes"), refused.message);
});
