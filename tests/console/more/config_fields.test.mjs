// The forms of a configuration explain an invalid value at its field, in both languages.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { assertFieldError, button, configUrl, confirm } from "../config_pages.mjs";
import { createNamespace, field } from "../management.mjs";
import { editor, review, startFixture, write } from "../user_actions.mjs";

/** Parts of Nacos's error texts. */
const RAW = /content is blank|too much|too long|is illegal|Invalid request|请求无效/;

let world;
before(async () => (world = await startFixture()));
after(() => world?.end());

const assertNoRawError = async (page) => assert.doesNotMatch(await page.locator("body").innerText(), RAW);

const ENGLISH = {
  labels: { id: "Data ID", group: "Group", description: "Description", tags: "Tags", app: "Application" },
  errors: { blank: "Cannot be blank.", name: "Use only A-Z", long: "Use at most", tags: "Use at most 5 tags of 64" },
  content: "Content",
  publish: "Publish",
};
const CHINESE = {
  labels: { id: "Data ID", group: "分组", description: "描述", tags: "标签", app: "应用" },
  errors: { blank: "不能为空。", name: "只能包含英文字母", long: "个字符", tags: "最多 5 个标签，每个最多 64" },
  content: "配置内容",
  publish: "发布",
};

for (const [language, { labels, errors, content, publish }] of Object.entries({ ENGLISH, CHINESE })) {
  test(`a new configuration explains each invalid field, and accepts the limits: ${language}`, async () => {
    const { page, close } = await world.enter("/console/new");
    await field(page, "Data ID").waitFor();
    assert.equal(await page.locator("main :is(.error, .alert)").count(), 0);
    if (language === "CHINESE") await button(page, "中文").click();
    await button(page, publish).click();
    await assertFieldError(field(page, labels.id), errors.blank);
    await page.getByRole("alert").filter({ hasText: content }).getByText(errors.blank).waitFor();
    await write(page, page.getByRole("textbox", { name: content, exact: true }), "a: 1");

    const valid = {
      id: `${language}_-.:`.padEnd(256, "x"),
      group: "g".repeat(128),
      description: "描".repeat(128),
      tags: `${"t".repeat(64)},b,c,d,e`,
      app: "a".repeat(128),
    };
    for (const [name, value] of Object.entries(valid)) await field(page, labels[name]).fill(value);
    for (const [name, value, error] of [
      ["id", "my app.yaml", "name"],
      ["id", "..", "name"],
      ["id", "订单.yaml", "name"],
      ["id", `${valid.id}x`, "long"],
      ["group", "a/b", "name"],
      ["group", "分组", "name"],
      ["group", " ", "blank"],
      ["group", `${valid.group}x`, "long"],
      ["description", "😀".repeat(65), "long"],
      ["tags", "a,b,c,d,e,f", "tags"],
      ["tags", "t".repeat(65), "tags"],
      ["app", `${valid.app}x`, "long"],
    ]) {
      const input = field(page, labels[name]);
      await input.fill(value);
      await button(page, publish).click();
      await assertFieldError(input, errors[error]);
      await button(page, publish).click({ trial: true });
      assert.equal(await page.locator("main :is(.error, .alert)").count(), 1, value);
      await assertNoRawError(page);
      await input.fill(valid[name]);
    }
    await button(page, publish).click();
    await page.getByRole("heading", { name: valid.id }).waitFor();
    const { desc, configTags, appName } = await world.live(valid.id, { groupName: valid.group });
    assert.deepEqual([desc, configTags, appName], [valid.description, valid.tags, valid.app]);
    await close();
  });
}

test("a name may have other letters if the server allows them", async () => {
  const lenient = await startFixture(1, ["--param-check=false"]);
  try {
    const { page, close } = await lenient.enter("/console/new");
    await field(page, "Data ID").fill("订单.yaml");
    await write(page, page.getByRole("textbox", { name: "Content", exact: true }), "a: 1");
    await button(page, "Publish").click();
    await page.getByRole("heading", { name: "订单.yaml" }).waitFor();
    await close();
  } finally {
    await lenient.end();
  }
});

test("an edit explains an invalid field there and in the review, which publishes nothing", async () => {
  await world.server.publish("edited.txt", "text", { type: "text" });
  const { page, close } = await world.enter(configUrl("edited.txt"));
  const assertBlocked = async (reason) => {
    await button(page, "Review and publish").click();
    await review(page).getByText(reason).waitFor();
    await review(page).locator(".reach-notes[aria-busy=false]").waitFor({ state: "attached" });
    assert.ok(await button(review(page), "Publish").isDisabled());
    await assertNoRawError(page);
    await confirm(review(page), "Cancel");
  };
  for (const [label, value, error] of [
    ["Description", "d".repeat(129), "Use at most 128 characters."],
    ["Tags", "a,b,c,d,e,f", "Use at most 5 tags of 64 characters each."],
  ]) {
    await field(page, label).fill(value);
    await assertFieldError(field(page, label), error);
    await assertBlocked(`${label}: ${error}`);
    await field(page, label).fill("");
  }
  await write(page, editor(page, "edited.txt"), " \n");
  await page.getByText("Content: Cannot be blank.").waitFor();
  await assertBlocked("Content: Cannot be blank.");
  await close();
});

test("edited tags are stored without spaces, others keep theirs, and the filter finds both", async () => {
  await world.server.publish("typed.txt", "1", { type: "text" });
  await world.server.publish("stored.txt", "1", { type: "text", configTags: "core, db" });
  await world.server.publish("other.txt", "1", { type: "text", configTags: "core, dba" });
  const { page, close } = await world.enter(configUrl("typed.txt"));
  const publish = async () => {
    await button(page, "Review and publish").click();
    await confirm(review(page), "Publish");
  };
  await field(page, "Tags").pressSequentially("core, db, two words, db,");
  assert.equal(await field(page, "Tags").inputValue(), "core, db, two words, db,");
  await publish();
  assert.equal((await world.live("typed.txt")).configTags, "core,db,two words");

  await page.goto(configUrl("stored.txt"));
  await field(page, "Description").fill("changed");
  await publish();
  assert.equal((await world.live("stored.txt")).configTags, "core, db");

  await page.goto("/console/configs?tag=db");
  await page.getByText("2 configurations").waitFor();
  for (const name of ["typed.txt", "stored.txt"]) await page.getByRole("link", { name }).waitFor();
  await close();
});

test("a promotion explains an invalid target at its field", async () => {
  await createNamespace(world.server, "target");
  await world.server.publish("promoted.yaml", "a: 1\n", { type: "yaml" });
  const { page, close } = await world.enter(configUrl("promoted.yaml"));
  await button(page, "Promote to…").click();
  await page.getByRole("dialog").getByRole("button", { name: "target" }).click();
  const input = field(page, "Target Data ID");
  for (const [value, error] of [
    ["my app.yaml", "Use only A-Z"],
    ["", "Cannot be blank."],
    ["订单.yaml", "Use only A-Z"],
  ]) {
    await input.fill(value);
    await assertFieldError(input, error);
    await assertNoRawError(page);
  }
  await input.fill("valid.yaml");
  await page.getByRole("checkbox", { name: "a", exact: true }).check();
  await confirm(page.getByRole("dialog"), "Promote");
  assert.ok(await world.live("valid.yaml", { namespaceId: "target" }));
  await close();
});

test("the warning about deep nesting names the limits", async () => {
  await world.server.publish("deep.yaml", `a: ${"[".repeat(60)}${"]".repeat(60)}\n`, { type: "yaml" });
  const { page, close } = await world.enter(configUrl("deep.yaml"));
  await page.getByText("50 levels in YAML, 1,000 in JSON").waitFor();
  await button(page, "中文").click();
  await page.getByText("YAML 50 层，JSON 1,000 层").waitFor();
  await close();
});

test("the native route rejects the values that the forms reject", async () => {
  const headers = { Authorization: `Bearer ${await world.server.logIn()}`, "Content-Type": "application/json" };
  const statusOf = async (fields) => {
    const body = JSON.stringify({ changes: [{ publish: { group: "G", dataId: "a", content: "1", ...fields } }] });
    return (await fetch(`${world.server.address}/quorate/v1/changes`, { method: "POST", headers, body })).status;
  };
  const long = "x".repeat(129);
  const invalid = { content: " ", tags: "a,b,c,d,e,f", description: long, app: long, group: "a b", dataId: "a/b" };
  for (const [name, value] of Object.entries(invalid)) assert.equal(await statusOf({ [name]: value }), 400, name);
  assert.equal(await statusOf({}), 200);
});
