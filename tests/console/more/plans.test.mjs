// The server's plan in the dialogs: mistakes, refusals, and the versions on which a write is conditional.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { configUrl, confirm, isDestructive, navigateTo, reviewEdit } from "../config_pages.mjs";
import { assertAccessible, button, createNamespace, field, postJson } from "../management.mjs";
import { editor, review, startFixture, write } from "../user_actions.mjs";

const MARKERS = "<<<<<<< HEAD\na: 1\n=======\na: 2\n>>>>>>> main\n";
const WRITE = "**/quorate/v1/changes";
const isPlan = ({ searchParams }) => searchParams.get("plan") === "true";

let world;
let server;
before(async () => {
  world = await startFixture();
  server = world.server;
});
after(() => world?.end());

const contentOf = async (id, more) => (await world.live(id, more))?.content;
const force = (form) => form.getByRole("checkbox", { name: "Publish anyway" });
const publishYaml = (id, content, more) => server.publish(id, content, { type: "yaml", ...more });

/** Waits for the checkbox of a mistake, and asserts that the action needs it. */
async function assertBlocked(form, action) {
  await force(form).waitFor();
  assert.ok(await button(form, action).isDisabled());
  assert.ok(await isDestructive(button(form, action)));
}

test("a mistake blocks a publish until it is accepted, and another mistake blocks it again", async () => {
  await publishYaml("broken.yaml", "a: 1\n");
  const { page, close } = await world.enter(configUrl("broken.yaml"), { bypassCSP: true });
  const form = await reviewEdit(page, "broken.yaml", "a: 1\na: 2\n");
  await form.getByText("Invalid YAML at line 2:").waitFor();
  await assertBlocked(form, "Publish");
  await assertAccessible(page);
  await force(form).check();
  await button(form, "Publish").click({ trial: true });
  await write(page, editor(form, "broken.yaml").last(), MARKERS);
  await form.getByRole("alert").getByText("conflict markers").waitFor();
  await assertBlocked(form, "Publish");
  await force(form).check();
  await confirm(form, "Publish");
  assert.equal(await contentOf("broken.yaml"), MARKERS);
  await close();
});

test("correcting a mistake in the review unblocks it, and content that never parsed stays editable", async () => {
  await publishYaml("fixed.yaml", "a: 1\n");
  await publishYaml("template.yaml", "name: @artifactId@\n");
  const { page, close } = await world.enter(configUrl("fixed.yaml"));
  const form = await reviewEdit(page, "fixed.yaml", "a: [\n");
  await assertBlocked(form, "Publish");
  await write(page, editor(form, "fixed.yaml").last(), "a: 2\n");
  await confirm(form, "Publish");
  assert.equal(await contentOf("fixed.yaml"), "a: 2\n");

  await page.goto(configUrl("template.yaml"));
  await reviewEdit(page, "template.yaml", "name: @artifactId@\nport: 1\n");
  await form.getByText("Invalid YAML at line 1:").waitFor();
  assert.equal(await force(form).count(), 0);
  await confirm(form, "Publish");
  await close();
});

test("a mistake blocks a new config and a gray release", async () => {
  const { page, close } = await world.enter("/console/new?id=copied.yaml");
  await write(page, page.getByRole("textbox", { name: "Content", exact: true }), "password: <quorate:masked>\n");
  await button(page, "Publish").click();
  const form = review(page);
  await assertBlocked(form, "Publish");
  assert.equal(await contentOf("copied.yaml"), undefined);
  await force(form).check();
  await confirm(form, "Publish");

  await reviewEdit(page, "copied.yaml", MARKERS);
  await button(form, "Gray release…").click();
  await form.getByRole("textbox", { name: "IP addresses" }).fill("10.2.0.1");
  await assertBlocked(form, "Start gray release");
  await force(form).check();
  await confirm(form, "Start gray release");
  await close();
});

test("one request plans all drafts, and names the one with a mistake", async () => {
  const drafts = { "good.yaml": "a: 2\n", "bad.yaml": MARKERS, "fine.yaml": "a: 3\n" };
  const { page, close } = await world.enter("/console/configs");
  await button(page, "Import").waitFor();
  for (const [id, content] of Object.entries(drafts)) {
    await publishYaml(id, "a: 1\n");
    await page.goto(configUrl(id));
    await write(page, editor(page, id), content);
    await button(page, "Review and publish").waitFor();
  }
  await navigateTo(page, "Changes");
  await button(page, "Review and publish all 3").waitFor();
  const requests = [];
  page.on("request", (it) => requests.push(new URL(it.url())));
  await button(page, "Review and publish all 3").click();
  const form = review(page);
  await form.getByText(/^bad\.yaml: .*conflict markers/).waitFor();
  await assertBlocked(form, "Publish all 3");
  assert.equal(requests.filter(isPlan).length, 1);
  const replaced = requests.filter((it) => /\/(configs\/(check|clients)|gray)$/.test(it.pathname));
  assert.deepEqual(replaced, []);
  await force(form).check();
  await confirm(form, "Publish all 3");
  assert.equal(await contentOf("bad.yaml"), MARKERS);
  await close();
});

test("a rollback to content with a mistake only warns", async () => {
  await publishYaml("undone.yaml", MARKERS);
  await publishYaml("undone.yaml", "a: 1\n", { desc: "repaired" });
  const { page, close } = await world.enter("/console/changes");
  await button(page.getByRole("row", { name: /undone\.yaml.*Updated/ }), "Roll back").click();
  const form = review(page);
  await form.getByRole("alert").getByText("conflict markers").waitFor();
  assert.equal(await force(form).count(), 0);
  await confirm(form, "Roll back");
  assert.equal(await contentOf("undone.yaml"), MARKERS);
  await close();
});

test("a change of metadata just before the write leads to a new plan, and both edits survive", async () => {
  await publishYaml("raced.yaml", "a: 1\n");
  const { page, close } = await world.enter(configUrl("raced.yaml"));
  const form = await reviewEdit(page, "raced.yaml", "a: 2\n");
  const overtake = async (route) => {
    await publishYaml("raced.yaml", "a: 1\n", { desc: "theirs" });
    await route.continue();
  };
  await page.route(WRITE, overtake, { times: 1 });
  await field(form, "Note (optional)").fill("my note");
  await button(form, "Publish").click();
  await form.getByText("raced.yaml changed during your review").waitFor();
  assert.equal(await field(form, "Note (optional)").inputValue(), "my note");
  await confirm(form, "Publish");
  const { content, desc } = await world.live("raced.yaml");
  assert.deepEqual([content, desc], ["a: 2\n", "theirs"]);
  await close();
});

test("a deletion shows a version that was published during the confirmation", async () => {
  await publishYaml("doomed.yaml", "a: 1\n");
  const { page, close } = await world.enter(configUrl("doomed.yaml"));
  await button(page, "Delete").click();
  const form = page.getByRole("dialog");
  await button(form, "Delete").click({ trial: true });
  await publishYaml("doomed.yaml", "a: newer\n");
  await button(form, "Delete").click();
  await form.getByText("Nothing was deleted, because doomed.yaml changed").waitFor();
  await form.getByText("a: newer").waitFor();
  assert.equal(await contentOf("doomed.yaml"), "a: newer\n");
  await confirm(form, "Delete");
  assert.equal(await contentOf("doomed.yaml"), undefined);
  await close();
});

test("a validation rule's rejection is shown before the confirmation, and cannot be accepted", async () => {
  const namespaceId = "validated";
  await createNamespace(server, namespaceId);
  await publishYaml("app.yaml", "port: 1\n", { namespaceId });
  const schemas = [{ dataId: "app.yaml", schema: { properties: { port: { type: "integer" } } } }];
  const content = JSON.stringify({ schemas });
  const publish = { namespace: namespaceId, group: "QUORATE", dataId: "validation.json", content, type: "json" };
  await postJson(server, "/quorate/v1/changes", { changes: [{ publish }] });
  const { page, close } = await world.enter(configUrl("app.yaml", `&ns=${namespaceId}`));
  const form = await reviewEdit(page, "app.yaml", "port: high\n");
  await form.getByRole("alert").getByText(/rejected.*port/).waitFor();
  assert.ok(await button(form, "Publish").isDisabled());
  assert.equal(await force(form).count(), 0);
  await close();
});

test("nothing can be confirmed without a plan", async () => {
  await publishYaml("unplanned.yaml", "a: 1\n");
  const { page, close } = await world.enter(configUrl("unplanned.yaml"));
  await page.route(isPlan, (route) => route.abort(), { times: 1 });
  const form = await reviewEdit(page, "unplanned.yaml", "a: 2\n");
  await button(form, "Retry").waitFor();
  assert.ok(await button(form, "Publish").isDisabled());
  await button(form, "Retry").click();
  await confirm(form, "Publish");
  assert.equal(await contentOf("unplanned.yaml"), "a: 2\n");
  await close();
});
