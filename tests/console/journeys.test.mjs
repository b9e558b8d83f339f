// The ten most common console tasks, run in a browser against a three-node cluster. Other tests are in `more`.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { accessibilityViolations, logIn, NARROW, open } from "./browser.mjs";
import { listen } from "./client.mjs";
import { navigateTo } from "./config_pages.mjs";
import { startFixture, countClicks, editor, review, write } from "./user_actions.mjs";
import { NAME, PASSWORD } from "./server.mjs";

let world;
let server;
before(async () => {
  world = await startFixture(3);
  server = world.server;
});
after(() => world?.end());

const CONFIG = "/console/config?group=DEFAULT_GROUP&id=";
const namespace = (id) =>
  server.request("POST", "/v3/console/core/namespace", { customNamespaceId: id, namespaceName: `The ${id}` });

test("publishing a change takes four clicks and reports delivery to clients", async () => {
  await server.publish("orders.yaml", "port: 8080\nname: orders\n", { type: "yaml", desc: "of the shop" });
  await server.publish("other.yaml", "x: 1\n", { type: "yaml" });
  const client = await listen(server, "orders.yaml", "10.1.0.1");
  const { page, close } = await open(world.browser, server.address);
  await page.goto("/console/configs");
  await logIn(page, NAME, "wrong");
  await page.getByText("Incorrect username or password.").waitFor();
  await logIn(page, NAME, PASSWORD);
  await page.getByRole("searchbox", { name: "Data ID" }).fill("order");
  await page.getByText("1 configuration").waitFor();
  assert.match(page.url(), /q=order/);
  const clicks = await countClicks(page);
  await page.getByRole("link", { name: "orders.yaml" }).click();
  await write(page, editor(page, "orders.yaml"), "port: 9090\nname: orders\n");
  await page.getByRole("button", { name: "Review and publish" }).click();
  await review(page).getByText("port: 8080").waitFor();
  await review(page).getByText("port: 9090").waitFor();
  await review(page).getByText("1 listener will be notified").waitFor();
  await review(page).getByText("10.1.0.1").waitFor();
  await review(page).getByRole("button", { name: "Publish" }).click();
  await page.getByText("Listeners up to date: 1 of 1.").waitFor();
  assert.equal(await clicks(), 4);
  assert.equal(client.content(), "port: 9090\nname: orders\n");
  const { content, desc, type } = await world.live("orders.yaml");
  assert.deepEqual([content, desc, type], ["port: 9090\nname: orders\n", "of the shop", "yaml"]);
  await client.stop();
  await close();
});

test("a concurrent publish is merged and not overwritten", async () => {
  await server.publish("shared.properties", "a=1\n# kept\nb=1\n", { type: "properties" });
  const { page, close } = await world.enter(`${CONFIG}shared.properties`);
  await write(page, editor(page, "shared.properties"), "a=1\n# kept\nb=mine\n");
  await page.getByRole("button", { name: "Review and publish" }).click();
  const dialog = review(page);
  await dialog.getByText("b=mine").waitFor();
  await server.publish("shared.properties", "a=theirs\n# kept\nb=1\n", { type: "properties" });
  await dialog.getByRole("button", { name: "Publish" }).click();
  await dialog.getByText("published a newer version").waitFor();
  await dialog.getByText("a=theirs").first().waitFor();
  assert.equal((await world.live("shared.properties")).content, "a=theirs\n# kept\nb=1\n");
  // The merged version can still be edited.
  await dialog.getByText("b=mine").click();
  await page.keyboard.press("End");
  await page.keyboard.type(" too");
  await dialog.getByRole("button", { name: "Publish" }).click();
  await dialog.waitFor({ state: "detached" });
  assert.equal((await world.live("shared.properties")).content, "a=theirs\n# kept\nb=mine too\n");
  await close();
});

test("changes by other users appear without a reload", async () => {
  const list = await world.enter("/console/configs?q=watched");
  await list.page.getByText("0 configurations").waitFor();
  await server.publish("watched.txt", "old", { type: "text" });
  await list.page.getByText("1 configuration").waitFor();
  const one = await world.enter(`${CONFIG}watched.txt`);
  await editor(one.page, "watched.txt").getByText("old").waitFor();
  await server.publish("watched.txt", "new", { type: "text" });
  await server.publish("watched-too.txt", "new", { type: "text" });
  await editor(one.page, "watched.txt").getByText("new").waitFor();
  await list.page.getByRole("link", { name: "watched-too.txt" }).waitFor();
  await list.close();
  await one.close();
});

test("search finds content in all namespaces and opens it in one click", async () => {
  await namespace("archive");
  await server.publish("found.yaml", "a: 1\nurl: JDBC:mysql://db\n", { type: "yaml", namespaceId: "archive" });
  const { page, close } = await world.enter("/console/");
  await page.getByRole("heading", { name: "Overview" }).waitFor();
  const clicks = await countClicks(page);
  await page.keyboard.press("Control+k");
  await page.getByRole("searchbox").fill("jdbc:my");
  await page.getByRole("link", { name: "url: JDBC:mysql://db" }).click();
  await editor(page, "found.yaml").getByText("mysql").waitFor();
  assert.equal(await clicks(), 1);
  assert.match(page.url(), /ns=archive.*line=2/);
  await close();
});

test("selected configs can be cloned, deleted and restored with undo", async () => {
  await namespace("copies");
  for (const id of ["many-a", "many-b", "many-c"]) await server.publish(id, `of ${id}`, { type: "text" });
  await server.publish("many-b", "older", { type: "text", namespaceId: "copies" });
  const { page, close } = await world.enter("/console/configs?q=many-");
  for (const id of ["many-a", "many-b"]) await page.getByRole("checkbox", { name: id }).check();
  await page.getByRole("button", { name: "Clone to…" }).click();
  await page.getByRole("combobox", { name: "Target" }).selectOption("copies");
  await page.getByRole("row", { name: "many-a" }).getByText("Only in source").waitFor();
  await page.getByRole("row", { name: "many-b" }).getByRole("button").click();
  const difference = page.getByRole("dialog", { name: "many-b" });
  await difference.getByText("older").waitFor();
  await difference.getByText("of many-b").waitFor();
  await difference.getByRole("button", { name: "Close" }).click();
  await page.getByRole("button", { name: "Clone 2 to The copies" }).click();
  await page.getByRole("dialog").getByRole("listitem").filter({ hasText: "many-b" }).getByText("Overwrite").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Clone and overwrite" }).click();
  await page.getByText("Cloned 2 configurations to The copies.").waitFor();
  assert.equal((await world.live("many-b", { namespaceId: "copies" })).content, "of many-b");
  assert.equal(await world.live("many-c", { namespaceId: "copies" }), null);

  await navigateTo(page, "Configurations");
  await page.getByText("2 selected").waitFor();
  await page.getByRole("button", { name: "Delete" }).click();
  const question = page.getByRole("dialog", { name: "Delete 2 configurations from public?" });
  await question.getByText("many-a").waitFor();
  await question.getByRole("button", { name: "Delete" }).click();
  await question.waitFor({ state: "detached" });
  assert.equal(await world.live("many-a"), null);
  await page.getByRole("button", { name: "Undo" }).click();
  await page.getByRole("dialog", { name: "Undo 2 changes" }).getByRole("button", { name: "Undo all 2" }).click();
  await page.getByText("Reverted 2 changes.").waitFor();
  assert.equal((await world.live("many-a")).content, "of many-a");
  await close();
});

test("multiple drafts are published atomically", async () => {
  for (const id of ["one.txt", "two.txt"]) await server.publish(id, "old", { type: "text" });
  const { page, close } = await world.enter(`${CONFIG}one.txt`);
  await write(page, editor(page, "one.txt"), "new one");
  await navigateTo(page, "Configurations");
  await page.getByRole("link", { name: "two.txt" }).click();
  await write(page, editor(page, "two.txt"), "new two");
  await navigateTo(page, "Changes");
  await page.getByRole("button", { name: "Review and publish all 2" }).click();
  const dialog = review(page);
  await dialog.getByText("new one").waitFor();
  await server.publish("two.txt", "theirs", { type: "text" });
  await dialog.getByRole("button", { name: "Publish all 2" }).click();
  await dialog.getByText("two.txt changed during your review").waitFor();
  assert.equal((await world.live("one.txt")).content, "old");
  await dialog.getByRole("group", { name: "Line 1" }).getByText("theirs").waitFor();
  await dialog.getByLabel("Keep your change").check();
  await dialog.getByRole("button", { name: "Overwrite" }).click();
  await dialog.waitFor({ state: "detached" });
  const contents = await Promise.all(["one.txt", "two.txt"].map((id) => world.live(id)));
  assert.deepEqual(contents.map((it) => it.content), ["new one", "new two"]);
  await close();
});

test("the Changes page shows authors and undoes a change in three clicks", async () => {
  await server.publish("undone.txt", "before", { type: "text" });
  await server.publish("undone.txt", "after", { type: "text" });
  const { page, close } = await world.enter("/console/configs");
  await page.getByRole("link", { name: "undone.txt" }).waitFor();
  const clicks = await countClicks(page);
  await navigateTo(page, "Changes");
  await page.getByRole("heading", { name: "Today" }).waitFor();
  const newest = page.getByRole("row", { name: "undone.txt" }).first();
  await newest.getByText(NAME).waitFor();
  await newest.getByRole("button", { name: "Roll back" }).click();
  const question = page.getByRole("dialog", { name: "Roll back undone.txt in public" });
  await question.getByText("after").waitFor();
  await question.getByText("before").waitFor();
  await question.getByRole("button", { name: "Roll back" }).click();
  await question.waitFor({ state: "detached" });
  assert.equal(await clicks(), 3);
  assert.equal((await world.live("undone.txt")).content, "before");
  await close();
});

test("unhealthy services are listed first, and taking the last healthy instance offline needs confirmation", async () => {
  const service = { groupName: "DEFAULT_GROUP", ephemeral: "false" };
  const register = (serviceName, ip, port, more = {}) =>
    server.request("POST", "/nacos/v3/admin/ns/instance", { ...service, serviceName, ip, port, ...more });
  const [first, second] = server.ports;
  await register("a-healthy", "127.0.0.1", first);
  for (const port of server.ports) await register("shop", "127.0.0.1", port, { metadata: JSON.stringify({ zone: "a" }) });
  await register("shop", "127.0.0.9", first, { healthy: "false" });
  const { page, close } = await world.enter("/console/services");
  await page.getByRole("row").nth(1).getByText("shop").waitFor();
  await page.getByRole("searchbox", { name: "Instance address" }).fill("127.0.0.9");
  await page.getByText("1 service", { exact: true }).waitFor();
  await page.getByRole("link", { name: "shop" }).click();
  const row = (port) => page.getByRole("row", { name: `127.0.0.1:${port}` });
  // The service opens filtered to the searched address.
  await page.getByRole("row", { name: "127.0.0.9" }).waitFor();
  assert.equal(await row(second).count(), 0);
  await page.getByRole("searchbox", { name: "Address" }).fill("");
  await row(second).getByText("zone=a").waitFor();
  for (const port of server.ports) await row(port).getByRole("checkbox").check();
  await page.getByRole("button", { name: "Take offline" }).first().click();
  await page.getByRole("dialog", { name: "Take 2 instances offline?" }).getByText("no healthy instance of shop").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Cancel" }).click();
  await row(second).getByRole("button", { name: "Take offline" }).click();
  await row(second).getByRole("button", { name: "Bring online" }).waitFor();
  // Setting the weight to 0 needs the same confirmation.
  await row(first).getByRole("button", { name: "Edit" }).click();
  await page.getByRole("dialog").getByLabel("Weight").fill("0");
  await page.getByRole("dialog").getByRole("button", { name: "Save" }).click();
  await page.getByRole("dialog").getByText("no healthy instance of shop").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Cancel" }).click();
  const list = await server.request("GET", "/nacos/v3/client/ns/instance/list", { ...service, serviceName: "shop" });
  const received = JSON.parse(list).data.filter((it) => it.healthy);
  assert.deepEqual(received.map((it) => it.port), [first]);
  await close();
});

test("a draft survives a reload and session expiry, and leaving it needs confirmation", async () => {
  await namespace("away");
  await server.publish("kept.txt", "old", { type: "text" });
  const { page, close } = await world.enter(`${CONFIG}kept.txt`);
  await write(page, editor(page, "kept.txt"), "a draft");
  const namespaces = page.getByRole("combobox", { name: "Namespace" });
  await namespaces.selectOption("away");
  const question = page.getByRole("dialog", { name: "Leave your draft of kept.txt?" });
  await question.getByRole("button", { name: "Cancel" }).click();
  assert.equal(await namespaces.inputValue(), "public");
  await editor(page, "kept.txt").getByText("a draft").waitFor();
  await namespaces.selectOption("away");
  await question.getByRole("button", { name: "Go to The away (away)" }).click();
  await page.getByText("Your draft of kept.txt is saved").waitFor();
  await page.getByRole("button", { name: "Open draft" }).click();
  await editor(page, "kept.txt").getByText("a draft").waitFor();
  await page.reload();
  await logIn(page, NAME, PASSWORD);
  await editor(page, "kept.txt").getByText("a draft").waitFor();
  // Changing the password revokes all of the user's tokens.
  await server.request("PUT", "/v3/auth/user", { username: NAME, newPassword: PASSWORD });
  await server.logIn();
  const login = page.getByRole("dialog", { name: "Log in" });
  await login.getByLabel("Password").fill(PASSWORD);
  await login.getByRole("button", { name: "Log in" }).click();
  await page.getByRole("button", { name: "Review and publish" }).click();
  await review(page).getByText("a draft").waitFor();
  await close();
});

test("markup is escaped, and pages are accessible by phone, keyboard and screen reader", async () => {
  const markup = `<img src=x onerror="document.title='run'"><b>bold</b>`;
  await server.publish("markup.html", markup, { type: "html", desc: markup, configTags: "<i>tag</i>" });
  const service = { serviceName: "<b>shop</b>", ip: "127.0.0.1", port: server.ports[0], ephemeral: "false" };
  await server.request("POST", "/nacos/v3/admin/ns/instance", { ...service, metadata: JSON.stringify({ note: markup }) });
  // axe is an injected script, which the Content Security Policy would block.
  const { page, close } = await world.enter("/console/configs?q=markup", { viewport: NARROW, bypassCSP: true });
  const openPage = async (name) => {
    await page.getByRole("button", { name: "Menu", exact: true }).click();
    await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name }).click();
    await page.getByRole("heading", { level: 1, name }).waitFor();
  };
  const check = async (name) => {
    assert.equal(await page.locator("img, i, b").count(), 0, name);
    assert.deepEqual(await accessibilityViolations(page), [], name);
    const [inner, outer] = await page.evaluate(() => [document.body.scrollWidth, innerWidth]);
    assert.ok(inner <= outer, `${name}: ${inner} px wide on a screen of ${outer}`);
  };
  await page.getByRole("link", { name: "markup.html" }).waitFor();
  await check("list");
  await page.getByRole("link", { name: "markup.html" }).click();
  await editor(page, "markup.html").getByText("onerror").waitFor();
  await check("content");
  await write(page, editor(page, "markup.html"), `${markup}<i>more</i>`);
  await page.getByRole("button", { name: "Review and publish" }).click();
  await review(page).getByText("<i>more</i>").waitFor();
  await check("difference");
  await review(page).getByRole("button", { name: "Publish" }).click();
  await page.getByText(/^Published \S+ to /).waitFor();
  await openPage("Services");
  await page.getByRole("link", { name: "<b>shop</b>" }).click();
  await page.getByText(`note=${markup}`).waitFor();
  await check("service");
  for (const name of ["Overview", "Changes", "Namespaces", "Cluster", "Users and roles"]) {
    await openPage(name);
    await page.getByRole("table").first().waitFor();
    await check(name);
  }
  assert.match(await page.title(), /Quorate$/);
  await close();
});
