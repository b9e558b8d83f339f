// Operator tasks: nodes, namespaces and permissions.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { logIn, open } from "../browser.mjs";
import { begin, editor, write } from "../person.mjs";
import { PASSWORD } from "../server.mjs";

let world;
before(async () => (world = await begin(3)));
after(() => world?.end());

async function startDelete(row) {
  await row.getByRole("button", { name: "Actions for" }).click();
  await row.getByRole("button", { name: "Delete" }).click();
}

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
  const { leaderHttp } = JSON.parse(await world.server.ask("GET", "/quorate/v1/cluster"));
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
  await row.waitFor({ state: "detached" });
  assert.equal(await world.live("lost.txt", { namespaceId: "first" }), null);
  await close();
});

test("namespace deletion keeps configs written after the confirmation opened", async () => {
  const { server } = world;
  await server.ask("POST", "/v3/console/core/namespace", { customNamespaceId: "shared", namespaceName: "shared" });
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
  await server.ask("POST", "/v3/console/cs/config", { ...gray, content: "for one" }, { betaIps: "10.4.0.1" });
  await row.getByText("1", { exact: true }).waitFor();
  await startDelete(row);
  await dialog.getByText("theirs.txt").waitFor();
  await dialog.getByRole("textbox").fill("shared");
  await put("second");
  await refused();
  assert.equal((await world.live("theirs.txt", { namespaceId: "shared" })).content, "second");
  assert.equal(JSON.parse(await server.ask("GET", "/v3/console/cs/config/beta", gray)).data.content, "for one");
  await startDelete(row);
  await dialog.getByText("theirs.txt").waitFor();
  await dialog.getByRole("textbox").fill("shared");
  await dialog.getByRole("button", { name: "Delete" }).click();
  await row.waitFor({ state: "detached" });
  assert.equal(await world.live("theirs.txt", { namespaceId: "shared" }), null);
  await close();
});

test("a read-only user sees a notice and cannot make changes", async () => {
  await world.server.publish("read.txt", "for all", { type: "text" });
  const { page, close } = await world.enter("/console/access");
  await page.getByRole("button", { name: "New user" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("User").fill("reader");
  await dialog.getByLabel("Password").fill(PASSWORD);
  await dialog.getByRole("button", { name: "Create" }).click();
  await page.getByRole("button", { name: "New role" }).click();
  await dialog.getByLabel("Role").fill("readers");
  await dialog.getByLabel("Resource").fill("public:*:*");
  await dialog.getByRole("button", { name: "Save" }).click();
  await page.getByRole("row", { name: "reader" }).first().getByRole("button", { name: "Roles" }).click();
  await dialog.getByLabel("readers").check();
  await dialog.getByRole("button", { name: "Save" }).click();
  await page.getByRole("row", { name: "reader" }).first().getByText("readers").waitFor();
  await page.getByRole("button", { name: "reader", exact: true }).click();
  await page.getByRole("dialog", { name: "What reader may do" }).getByText("public:*:*").waitFor();
  await close();

  const reader = await open(world.browser, world.server.address);
  await reader.page.goto("/console/config?group=DEFAULT_GROUP&id=read.txt");
  await logIn(reader.page, "reader", PASSWORD);
  await editor(reader.page, "read.txt").getByText("for all").waitFor();
  await reader.page.getByText("Your user may read this, and not change it.").waitFor();
  assert.equal(await reader.page.getByRole("button", { name: "Delete" }).count(), 0);
  await reader.page.getByRole("link", { name: "Access" }).click();
  await reader.page.getByText("Only administrators may do this.").waitFor();
  await reader.page.getByRole("link", { name: "Cluster" }).click();
  await reader.page.getByText("it has no right to read cluster/members").waitFor();
  await reader.page.goto("/console/new");
  await logIn(reader.page, "reader", PASSWORD);
  await reader.page.getByText("it has no right to write public:*:*").waitFor();
  const publish = reader.page.getByRole("button", { name: "Publish" });
  assert.ok(await publish.isDisabled());
  // A new permission takes effect without a reload.
  await world.server.ask("POST", "/v3/auth/permission", { role: "readers", resource: "public:*:*", action: "w" });
  await reader.page.getByText("it has no right to write").waitFor({ state: "detached" });
  await reader.page.getByLabel("Data id").fill("rule");
  await reader.page.getByLabel("Group").fill("QUORATE");
  await write(reader.page, reader.page.getByRole("textbox", { name: "Content", exact: true }), "a: 1\n");
  await publish.click();
  await reader.page.getByText("it has no right to administer public:QUORATE:config/rule").waitFor();
  await reader.page.getByRole("group").getByText("reader", { exact: true }).click();
  await reader.page.getByRole("button", { name: "What may I do?" }).click();
  await reader.page.getByRole("dialog", { name: "What reader may do" }).getByText("public", { exact: true }).waitFor();
  await reader.close();
});

test("a user without permissions sees a notice and can change the password", async () => {
  const { server } = world;
  await server.ask("POST", "/v3/auth/user", { username: "newcomer", password: PASSWORD });
  const { page, close } = await open(world.browser, server.address);
  await page.goto("/console/configs");
  await logIn(page, "newcomer", PASSWORD);
  await page.getByText("Your user has no rights here yet").waitFor();
  await page.getByRole("group").getByText("newcomer", { exact: true }).click();
  await page.getByRole("button", { name: "Change password" }).click();
  const changed = "An0ther!password";
  await page.getByLabel("New password", { exact: true }).fill(changed);
  await page.getByLabel("New password once more").fill(changed);
  await page.getByRole("dialog").getByRole("button", { name: "Save" }).click();
  await page.getByText("The password is changed.").waitFor();
  await page.reload();
  await logIn(page, "newcomer", PASSWORD);
  await page.getByText("User or password is wrong.").waitFor();
  await logIn(page, "newcomer", changed);
  await page.getByText("Your user has no rights here yet").waitFor();
  await close();
});
