// Login with the password of a real OpenLDAP server.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { loggedInAs, loginForm, logIn, logOut, open } from "../browser.mjs";
import { configUrl, confirm, reviewEdit, tab } from "../config_pages.mjs";
import { button } from "../management.mjs";
import { NAME, PASSWORD } from "../server.mjs";
import { DIRECTORY_PASSWORD, startSlapd } from "../slapd.mjs";
import { editor, startFixture, write } from "../user_actions.mjs";

let directory;
let world;
let server;
const addMapping = () => server.run("issuer", "add", "staff", "--url", "ldap", "--claim", "groups=ops", "--role", "ops");

before(async () => {
  directory = await startSlapd({ ops: ["ada", "eve"], sales: ["bob"] });
  world = await startFixture(1, directory.flags);
  server = world.server;
  await server.run("role", "grant", "ops", "public:*:*", "rw");
  await addMapping();
  await server.publish("till.yaml", "open: true\n", { type: "yaml" });
});
after(async () => {
  await world?.end();
  await directory?.stop();
});

async function visit(id = "till.yaml") {
  const opened = await open(world.browser, server.address);
  await opened.page.goto(configUrl(id));
  return opened;
}

const loginError = (page, text) => loginForm(page).getByRole("alert").getByText(text);

test("a member of a mapped group logs in, stays logged in after a reload, and publishes as that user", async () => {
  const { page, close } = await visit();
  await logIn(page, "ada", DIRECTORY_PASSWORD);
  await loggedInAs(page, "ada").waitFor();
  await page.reload();
  await confirm(await reviewEdit(page, "till.yaml", "open: false\n"), "Publish");
  assert.equal((await world.live("till.yaml")).content, "open: false\n");
  await tab(page, "History").click();
  await page.getByRole("main").getByText("staff ada").first().waitFor();
  // The directory has the password, so the console cannot change it.
  await page.locator(".account summary").click();
  await button(page, "Log out").waitFor();
  assert.equal(await page.getByRole("button", { name: "Change password" }).count(), 0);
  await page.locator(".account summary").click();
  await logOut(page);
  await close();
});

test("the author of a request is told that another user must approve it", async () => {
  await server.publish("guarded.txt", "old", { type: "text" });
  const policy = JSON.stringify({ rules: [{ dataId: "guarded.txt", approvals: 1 }] });
  await server.publish("policy.json", policy, { groupName: "QUORATE" });
  const { page, close } = await visit("guarded.txt");
  await logIn(page, "ada", DIRECTORY_PASSWORD);
  await confirm(await reviewEdit(page, "guarded.txt", "new"), "Request approval");
  await page.getByText("You cannot approve your own change.").waitFor();
  await close();
});

test("a wrong password and a user outside the mapped groups get no session", async () => {
  for (const [name, password] of [
    ["ada", "wrong"],
    ["bob", DIRECTORY_PASSWORD],
  ]) {
    const { page, close } = await visit();
    await logIn(page, name, password);
    await loginError(page, "Incorrect username or password").waitFor();
    await page.reload();
    await loginForm(page).waitFor();
    await close();
  }
});

test("a directory that is down is not reported as a wrong password, and local users still log in", async () => {
  const { page, close } = await visit();
  await directory.halt();
  try {
    await logIn(page, "eve", DIRECTORY_PASSWORD);
    await loginError(page, "cannot verify credentials at the moment").waitFor();
    await logIn(page, NAME, PASSWORD);
    await loggedInAs(page, NAME).click();
    await button(page, "Change password").waitFor();
    await loggedInAs(page, NAME).click();
  } finally {
    await directory.serve();
  }
  await logIn(page, "eve", DIRECTORY_PASSWORD);
  await loggedInAs(page, "eve").waitFor();
  await close();
});

test("a user whose session has ended logs in again and keeps the draft", async () => {
  const { page, close } = await visit();
  await logIn(page, "ada", DIRECTORY_PASSWORD);
  await write(page, editor(page, "till.yaml"), "open: later\n");
  await page.locator(".page-title").getByText("Draft", { exact: true }).waitFor();
  await server.run("issuer", "remove", "staff");
  const login = page.getByRole("dialog", { name: "Log in" });
  await login.waitFor();
  // Restoring the mapping would make the session valid again.
  await page.context().clearCookies({ name: /^quorate-/ });
  await addMapping();
  await logIn(page, "ada", DIRECTORY_PASSWORD);
  await login.waitFor({ state: "detached" });
  await editor(page, "till.yaml").getByText("open: later").waitFor();
  await close();
});
