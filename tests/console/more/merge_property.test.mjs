// Merges seeded random pairs of edits with the console's code and a real server, without a browser. The test edits a
// tree and renders it, so it knows the intended values without reading the edits back.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { after, before, test } from "node:test";
import { fileURLToPath, pathToFileURL } from "node:url";

import { sendJson } from "../management.mjs";
import { start } from "../server.mjs";

const CONSOLE = new URL("../../../crates/server/console/", import.meta.url);
const PAIRS = Number(process.env.MERGE_PAIRS ?? 150);

let server;
let token;
let mergeContent;
before(async () => {
  const { runnerImport } = await import(pathToFileURL(createRequire(new URL("package.json", CONSOLE)).resolve("vite")));
  const source = fileURLToPath(new URL("src/merge/content.ts", CONSOLE));
  ({ mergeContent } = (await runnerImport(source, { root: fileURLToPath(CONSOLE) })).module);
  server = await start();
  token = await server.logIn();
});
after(() => server?.stop());

/** Returns a generator of integers below a limit. */
function seeded(seed) {
  let state = Math.imul(seed + 1, 0x9e3779b1);
  return (limit) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * limit);
  };
}

// Few names, so that edits collide. A name is either always a mapping or always a scalar.
const SCALARS = ["pool", "size", "timeout", "url"];
const MAPPINGS = ["db", "cache", "web"];

/** Changes, removes, moves or adds one entry of a tree, which is a list of `[name, number or tree]`. */
function mutate(tree, random, depth = 0) {
  const at = random(tree.length);
  const value = tree[at]?.[1];
  const action = random(8);
  if (Array.isArray(value) && random(3) > 0) return mutate(value, random, depth + 1);
  if (action < 2 && typeof value === "number") return void (tree[at][1] = random(100));
  if (action === 2 && tree.length > 1) return void tree.splice(at, 1);
  if (action === 3 && tree.length > 1) return void tree.push(...tree.splice(at, 1));
  const names = [...SCALARS, ...(depth < 2 ? MAPPINGS : [])].filter((name) => !tree.some(([it]) => it === name));
  const name = names[random(names.length)];
  if (name === undefined) return undefined;
  const added = MAPPINGS.includes(name) ? [[SCALARS[random(SCALARS.length)], random(100)]] : random(100);
  return void tree.splice(random(2) === 0 ? tree.length : at, 0, [name, added]);
}

function edited(tree, count, random) {
  const copy = structuredClone(tree);
  for (let done = 0; done < count; done++) mutate(copy, random);
  return copy;
}

const flatten = (tree, prefix = "") =>
  tree.flatMap(([name, it]) => (Array.isArray(it) ? flatten(it, `${prefix}${name}.`) : [[prefix + name, it]]));
const toObject = (tree) => Object.fromEntries(tree.map(([name, it]) => [name, Array.isArray(it) ? toObject(it) : it]));
const toTree = (object) => Object.entries(object).map(([name, it]) => [name, typeof it === "object" ? toTree(it) : it]);
const toYaml = (tree, indent = "") =>
  tree.map(([name, it]) => `${indent}${name}:${Array.isArray(it) ? `\n${toYaml(it, `${indent}  `)}` : ` ${it}\n`}`).join("");
const linesOf = (text) => text.split("\n").filter((line) => line !== "");

/** Reads only what `toYaml` writes, and fails on anything else. */
function readYaml(text) {
  const path = [];
  const mappings = new Set();
  return linesOf(text).flatMap((line) => {
    const [, indent, name, value] = /^((?: {2})*)([\w.]+):(?: (\d+))?$/.exec(line);
    assert.ok(indent.length / 2 <= path.length, `${line} has no parent`);
    path.length = indent.length / 2;
    const key = [...path, name].join(".");
    if (value !== undefined) return [[key, Number(value)]];
    assert.ok(!mappings.has(key), `${key} is repeated`);
    mappings.add(key);
    path.push(name);
    return [];
  });
}

function readJson(text) {
  const entries = flatten(toTree(JSON.parse(text)));
  assert.equal(text.match(/: \d+/g)?.length ?? 0, entries.length, "a key is repeated");
  return entries;
}

const FORMATS = {
  yaml: { render: toYaml, read: readYaml },
  properties: {
    render: (tree) => flatten(tree).map(([key, value]) => `${key}=${value}\n`).join(""),
    read: (text) => linesOf(text).map((line) => [line.split("=")[0], Number(line.split("=")[1])]),
  },
  json: { render: (tree) => `${JSON.stringify(toObject(tree), null, 2)}\n`, read: readJson },
};

/** Returns whether `side` has removed a mapping of the base that contains the key. */
function lacksParent(key, base, side) {
  const has = (values, prefix) => [...values.keys()].some((it) => it.startsWith(prefix));
  const parents = [...key.matchAll(/\./g)].map(({ index }) => key.slice(0, index + 1));
  return parents.some((it) => has(base, it) && !has(side, it));
}

for (const [type, { render, read }] of Object.entries(FORMATS)) {
  test(`a merge of ${type} has exactly the intended or chosen values, and asks only about real conflicts`, async () => {
    const mergeKeys = (texts) =>
      sendJson(server, "POST", "/quorate/v1/configs/merge", { ...texts, dataId: "app", type }, token);
    let asked = 0;
    for (let seed = 0; seed < PAIRS; seed++) {
      const random = seeded(seed);
      const tree = edited([], 1 + random(12), random);
      const trees = [tree, edited(tree, 1 + random(4), random), edited(tree, 1 + random(4), random)];
      const [base, mine, theirs] = trees.map((it) => new Map(flatten(it)));
      const texts = { base: render(trees[0]), mine: render(trees[1]), theirs: render(trees[2]) };
      const resolve = await mergeContent(texts, mergeKeys);
      const { conflicts } = await resolve({});
      const choices = Object.fromEntries(conflicts.map(({ id }) => [id, random(2) === 0 ? "mine" : "theirs"]));
      const { content } = await resolve(choices);
      const context = `seed ${seed}\n${Object.values(texts).join("---\n")}=== ${Object.values(choices)}\n${content}`;

      const expected = [];
      const disputed = [];
      for (const key of new Set([...mine.keys(), ...theirs.keys()])) {
        const [before, my, their] = [base, mine, theirs].map((it) => it.get(key));
        const isOrphan = type !== "properties" && [mine, theirs].some((it) => lacksParent(key, base, it));
        const isDisputed = my !== their && (before === undefined && isOrphan ? true : my !== before && their !== before);
        if (isDisputed) disputed.push(key);
        const isMine = isDisputed ? choices[conflicts.find((it) => it.key === key)?.id] === "mine" : my !== before;
        const value = isMine ? my : their;
        if (value !== undefined) expected.push([key, value]);
      }
      assert.deepEqual(conflicts.map((it) => it.key).toSorted(), disputed.toSorted(), context);
      assert.notEqual(content, undefined, context);
      assert.deepEqual(read(content).toSorted(), expected.toSorted(), context);
      if (disputed.length > 0) asked += 1;
    }
    assert.ok(asked > PAIRS / 20 && asked < PAIRS / 2, `${asked} of ${PAIRS} merges had a conflict`);
  });
}
