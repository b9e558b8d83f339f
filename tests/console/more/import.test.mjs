// The import dialog shows the server's plan, and imports exactly that.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { crc32 } from "node:zlib";

import { assertFieldError, button, confirm } from "../config_pages.mjs";
import { startFixture } from "../user_actions.mjs";

let world;
before(async () => (world = await startFixture(1)));
after(() => world?.end());

/** Encodes `[bytes, value]` pairs as little-endian integers. */
const integers = (...fields) =>
  Buffer.concat(fields.map(([bytes, value]) => Buffer.from(Uint32Array.of(value).buffer, 0, bytes)));

/** Returns an uncompressed ZIP archive, as in section 4.3 of PKWARE's APPNOTE.TXT. */
function zip(files) {
  let [entries, directory] = [Buffer.alloc(0), Buffer.alloc(0)];
  for (const [name, text] of Object.entries(files)) {
    const [path, data] = [Buffer.from(name), Buffer.from(text)];
    const sizes = integers([4, crc32(data)], [4, data.length], [4, data.length], [2, path.length], [2, 0]);
    const header = Buffer.concat([integers([2, 10], [4, 0], [2, 0], [2, 33]), sizes]);
    const position = Buffer.concat([Buffer.alloc(10), integers([4, entries.length])]);
    directory = Buffer.concat([directory, integers([4, 0x02014b50], [2, 10]), header, position, path]);
    entries = Buffer.concat([entries, integers([4, 0x04034b50]), header, path, data]);
  }
  const count = [2, Object.keys(files).length];
  const end = integers([4, 0x06054b50], [4, 0], count, count, [4, directory.length], [4, entries.length], [2, 0]);
  return Buffer.concat([entries, directory, end]);
}

/** Creates a namespace with YAML configs, and previews an import that overwrites them. */
async function preview(namespaceId, stored, files) {
  const names = { customNamespaceId: namespaceId, namespaceName: namespaceId };
  await world.server.request("POST", "/v3/console/core/namespace", names);
  const put = (id, content, options) => world.server.publish(id, content, { type: "yaml", namespaceId, ...options });
  for (const [id, content] of Object.entries(stored)) await put(id, content);
  const { page, close } = await world.enter(`/console/configs?ns=${namespaceId}`);
  await button(page, "Import").click();
  const dialog = page.getByRole("dialog", { name: "Import into" });
  await dialog.getByLabel("Overwrite existing configurations").check();
  const choose = () =>
    dialog.getByLabel("ZIP").setInputFiles({ name: "a.zip", mimeType: "application/zip", buffer: zip(files) });
  return { page, dialog, close, put, choose, live: (id) => world.live(id, { namespaceId }) };
}

test("the preview names unlisted files, and a mistake needs the checkbox", async () => {
  const { page, dialog, close, choose, live } = await preview(
    "mistake",
    { "a.yaml": "a: 1\n" },
    {
      "DEFAULT_GROUP/a.yaml": "a: [\n",
      "DEFAULT_GROUP/added.yaml": "b: 1\n",
      ".metadata.yml": "metadata:\n- {group: DEFAULT_GROUP, dataId: a.yaml, type: yaml}\n",
    },
  );
  await choose();
  await dialog.getByText("To create: 0. To overwrite: 1. To skip: 0.").waitFor();
  await dialog.getByText("DEFAULT_GROUP/added.yaml is not imported: .metadata.yml does not list it.").waitFor();
  await dialog.getByText(/a\.yaml: .*YAML/).waitFor();
  assert.ok(await button(dialog, "Import and overwrite").isDisabled());
  await dialog.getByLabel("Publish anyway").check();
  await confirm(dialog, "Import and overwrite");
  await page.getByText("Imported into mistake: 1. Skipped: 0.").waitFor();
  assert.equal((await live("a.yaml")).content, "a: [\n");
  await close();
});

test("an import stops if a config changed after the preview, and costs one request per step", async () => {
  const files = { "DEFAULT_GROUP/a.yaml": "a: 2\n", "DEFAULT_GROUP/h.conf": "h: 1\n" };
  for (let n = 0; n < 50; n++) files[`DEFAULT_GROUP/new-${n}.yaml`] = "n: 1\n";
  const stored = { "a.yaml": "a: 1\n", "h.conf": "h: 1\n" };
  const { page, dialog, close, put, choose, live } = await preview("race", stored, files);
  const posts = [];
  page.on("request", (it) => it.method() === "POST" && posts.push(new URL(it.url()).pathname));
  await choose();
  await dialog.getByRole("row", { name: "h.conf" }).getByText("Identical").waitFor();
  assert.equal(await dialog.getByLabel("Publish anyway").count(), 0);
  await put("a.yaml", "a: 3\n");
  await button(dialog, "Import and overwrite").click();
  await dialog.getByText("A configuration changed after the preview.").waitFor();
  assert.equal((await live("a.yaml")).content, "a: 3\n");
  await confirm(dialog, "Import and overwrite");
  await page.getByText("Imported into race: 52. Skipped: 0.").waitFor();
  const steps = ["/quorate/v1/import/plan", "/quorate/v1/import"];
  assert.deepEqual(posts, [...steps, ...steps]);
  assert.equal((await live("h.conf")).type, "yaml");
  await close();
});

test("the preview shows a policy's refusal, and masks a diff until it is revealed", async () => {
  const { page, dialog, close, put, choose } = await preview(
    "guarded",
    { "db.yaml": "password: stored-secret\npool: 1\n" },
    { "DEFAULT_GROUP/db.yaml": "password: other-secret\npool: 2\n" },
  );
  const rules = { groupName: "QUORATE", type: "json" };
  await put("secrets.json", "{}", rules);
  await put("policy.json", JSON.stringify({ rules: [{ group: "DEFAULT_GROUP", approvals: 1 }] }), rules);
  await choose();
  await dialog.getByText(/DEFAULT_GROUP\/db\.yaml: .*approval/).waitFor();
  assert.ok(await button(dialog, "Import and overwrite").isDisabled());
  await dialog.getByRole("row", { name: "db.yaml" }).getByRole("button").click();
  const diff = page.getByRole("dialog", { name: "db.yaml" });
  await diff.getByText("pool = 2").waitFor();
  assert.equal(await diff.getByText("stored-secret").count(), 0);
  await button(diff, "Reveal").click();
  await diff.getByText("stored-secret").waitFor();
  await close();
});

test("an archive that cannot be imported is explained at its field, in both languages", async () => {
  const listed = (fields) => ({
    "G/a": "1",
    ".metadata.yml": `metadata:\n- {group: G, dataId: a, type: text, ${fields}}\n`,
  });
  const cases = [
    [{ "G/a": " " }, "G/a: Content: Cannot be blank.", "G/a: 配置内容：不能为空。"],
    [{ "my group/a": "1" }, "my group/a: Group: Use only A-Z", "my group/a: 分组：只能包含英文字母"],
    [{ [`G/${"a".repeat(257)}`]: "1" }, "Data ID: Use at most 256 characters.", "Data ID：最多 256 个字符。"],
    [listed(`desc: ${"d".repeat(129)}`), "Description: Use at most 128 characters.", "描述：最多 128 个字符。"],
    [listed("configTags: 'a,b,c,d,e,f'"), "Tags: Use at most 5 tags", "标签：最多 5 个标签"],
    [{ "a.yaml": "1" }, "a.yaml: expected an entry named GROUP/DATA-ID", "其中没有配置"],
    [{ "G/a": Buffer.of(0xb2, 0xe2) }, "save G/a as UTF-8", "请将 G/a 保存为 UTF-8"],
    [undefined, "the file is not a ZIP archive", "不是完整的 ZIP 文件"],
  ];
  const { page, close } = await world.enter("/console/configs");
  const input = page.getByRole("dialog").getByLabel("ZIP");
  const choose = (buffer) => input.setInputFiles({ name: "a.zip", mimeType: "application/zip", buffer });
  for (const [at, action] of ["Import", "导入"].entries()) {
    await button(page, action).click();
    for (const [files, ...texts] of cases) {
      await choose(files ? zip(files) : Buffer.from("text"));
      await assertFieldError(input, texts[at]);
    }
    await choose(zip(listed("configTags: 'a, b,c,d,e'")));
    await button(page.getByRole("dialog"), action).click({ trial: true });
    assert.equal(await input.getAttribute("aria-invalid"), "false");
    await button(page, at === 0 ? "Cancel" : "取消").click();
    if (at === 0) await button(page, "中文").click();
  }
  await close();
});
