// Operator tasks: nodes, namespaces and permissions.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { loggedInAs, logIn, loginForm, logOut, open } from "../browser.mjs";
import { startFixture, editor, write } from "../user_actions.mjs";
import { PASSWORD } from "../server.mjs";

let world;
before(async () => (world = await startFixture(3)));
after(() => world?.end());

async function startDelete(row) {
  await row.getByRole("button", { name: "Actions for" }).click();
  await row.getByRole("button", { name: "Delete" }).click();
}

// Waits until no row matches. The page and the namespace selector reload separately, and between their
// responses a deleted namespace can have a second row, as "not created".
const waitUntilUnlisted = (row) => row.first().waitFor({ state: "detached" });

test("leadership can be transferred", async () => {
  const { page, close } = await world.enter("/console/cluster");
  // A node that has just joined is still a learner.
  const follower = page
    .getByRole("row")
    .filter({ has: page.getByRole("button", { name: "Make leader" }) })
    .first();
  const address = (await follower.getByRole("cell").first().textContent()).replace("This node", "");
  await follower.getByRole("button").click();
  await page.getByRole("dialog").getByRole("button", { name: "Make leader" }).click();
  await page.getByRole("row", { name: address }).getByText("Leader", { exact: true }).waitFor();
  const { leaderHttp } = JSON.parse(await world.server.request("GET", "/quorate/v1/cluster"));
  assert.equal(leaderHttp, address);
  await close();
});

test("a namespace can be created, renamed and deleted with its configs", async () => {
  const { page, close } = await world.enter("/console/namespaces");
  await page.getByRole("button", { name: "New namespace" }).click();
  await page.getByLabel("Name", { exact: true }).fill("First");
  await page.getByLabel("ID", { exact: true }).fill("first");
  await page.getByRole("dialog").getByRole("button", { name: "Create" }).click();
  const row = page.getByRole("row", { name: "first" });
  await row.getByRole("button", { name: "Edit" }).click();
  await page.getByLabel("Name", { exact: true }).fill("Second");
  await page.getByRole("dialog").getByRole("button", { name: "Save" }).click();
  await row.getByText("Second").waitFor();
  await world.server.publish("lost.txt", "x", { type: "text", namespaceId: "first" });
  await row.getByText("1", { exact: true }).waitFor();
  await startDelete(row);
  const dialog = page.getByRole("dialog");
  await dialog.getByText("lost.txt").waitFor();
  await dialog.getByText("Second (first)").waitFor();
  await dialog.getByRole("textbox").fill("first");
  await dialog.getByRole("button", { name: "Delete" }).click();
  await waitUntilUnlisted(row);
  assert.equal(await world.live("lost.txt", { namespaceId: "first" }), null);
  await close();
});

test("namespace deletion keeps configs written after the confirmation opened", async () => {
  const { server } = world;
  await server.request("POST", "/v3/console/core/namespace", { customNamespaceId: "shared", namespaceName: "shared" });
  const put = (content) => server.publish("theirs.txt", content, { type: "text", namespaceId: "shared" });
  const { page, close } = await world.enter("/console/namespaces");
  const row = page.getByRole("row", { name: "shared" });
  const dialog = page.getByRole("dialog");
  const refused = async () => {
    await dialog.getByRole("button", { name: "Delete" }).click();
    await dialog.getByText("its configurations changed after this dialog opened").waitFor();
    await dialog.getByRole("button", { name: "Cancel" }).click();
  };
  await startDelete(row);
  await dialog.getByText("The namespace contains no configurations.").waitFor();
  await put("first");
  await refused();
  // The same applies to changed content, and its gray release is kept.
  const gray = { dataId: "theirs.txt", groupName: "DEFAULT_GROUP", namespaceId: "shared" };
  await server.request("POST", "/v3/console/cs/config", { ...gray, content: "for one" }, { betaIps: "10.4.0.1" });
  await row.getByText("1", { exact: true }).waitFor();
  await startDelete(row);
  await dialog.getByText("theirs.txt").waitFor();
  await dialog.getByRole("textbox").fill("shared");
  await put("second");
  await refused();
  assert.equal((await world.live("theirs.txt", { namespaceId: "shared" })).content, "second");
  assert.equal(JSON.parse(await server.request("GET", "/v3/console/cs/config/beta", gray)).data.content, "for one");
  await startDelete(row);
  await dialog.getByText("theirs.txt").waitFor();
  await dialog.getByRole("textbox").fill("shared");
  await dialog.getByRole("button", { name: "Delete" }).click();
  await waitUntilUnlisted(row);
  assert.equal(await world.live("theirs.txt", { namespaceId: "shared" }), null);
  await close();
});

test("a read-only user sees a notice and cannot make changes", async () => {
  const { server } = world;
  await server.publish("read.txt", "for all", { type: "text" });
  await server.request("POST", "/v3/auth/user", { username: "reader", password: PASSWORD });
  await server.request("POST", "/v3/auth/role", { role: "readers", username: "reader" });
  const grant = (action) =>
    server.request("POST", "/v3/auth/permission", { role: "readers", resource: "public:*:*", action });
  await grant("r");
  const { page, close } = await open(world.browser, server.address);
  await page.goto("/console/config?group=DEFAULT_GROUP&id=read.txt");
  await logIn(page, "reader", PASSWORD);
  await editor(page, "read.txt").getByText("for all").waitFor();
  await page.getByText("Read-only: no write permission").waitFor();
  assert.equal(await page.getByRole("button", { name: "Delete" }).count(), 0);
  await page.goto("/console/namespaces");
  await page.getByRole("row", { name: "public" }).waitFor();
  assert.equal(await page.getByRole("button", { name: "New namespace" }).count(), 0);
  await page.goto("/console/access");
  await page.getByRole("heading", { name: "Permission denied" }).waitFor();
  await page.goto("/console/new");
  const denial = page.getByText("write access to public:");
  await denial.waitFor();
  // A new permission takes effect without a reload.
  await grant("w");
  await denial.waitFor({ state: "detached" });
  await page.getByLabel("Data ID").fill("rule");
  await page.getByLabel("Group", { exact: true }).fill("QUORATE");
  await write(page, page.getByRole("textbox", { name: "Content", exact: true }), "a: 1\n");
  await page.getByRole("button", { name: "Publish" }).click();
  await page.getByText("administer access to public:QUORATE:config/rule is required").waitFor();
  await loggedInAs(page, "reader").click();
  await page.getByRole("button", { name: "My permissions" }).click();
  await page.getByRole("dialog", { name: "Permissions of reader" }).getByText("public").first().waitFor();
  await close();
});

test("a user without permissions sees a notice and can change the password", async () => {
  const { server } = world;
  await server.request("POST", "/v3/auth/user", { username: "newcomer", password: PASSWORD });
  const { page, close } = await open(world.browser, server.address);
  await page.goto("/console/configs");
  await logIn(page, "newcomer", PASSWORD);
  const notice = page.getByText("Your account cannot read any namespace.");
  await notice.waitFor();
  assert.deepEqual(await page.getByRole("navigation", { name: "Main" }).getByRole("link").allInnerTexts(), [
    "Overview",
  ]);
  await loggedInAs(page, "newcomer").click();
  await page.getByRole("button", { name: "Change password" }).click();
  const save = page.getByRole("dialog").getByRole("button", { name: "Save" });
  const type = async (password) => {
    await page.getByLabel("New password", { exact: true }).fill(password);
    await page.getByLabel("Confirm new password").fill(password);
  };
  await type("1");
  await page.getByText("The password must have at least 8 characters.").waitFor();
  assert.ok(await save.isDisabled());
  const changed = "An0ther!password";
  await type(changed);
  await save.click();
  await page.getByText("Password changed.").waitFor();
  await logOut(page);
  await logIn(page, "newcomer", PASSWORD);
  await loginForm(page).getByRole("alert").waitFor();
  await logIn(page, "newcomer", changed);
  await notice.waitFor();
  await close();
});
