// Fails if a message key of the console is defined twice or never used.

import { readdirSync, readFileSync } from "node:fs";

const SOURCE = new URL("../../crates/server/console/src/", import.meta.url);

const files = readdirSync(SOURCE, { recursive: true }).filter((name) => /\.tsx?$/.test(name));
const read = (name) => readFileSync(new URL(name, SOURCE), "utf8");
const isMessages = (name) => name.startsWith("messages/");
const code = files
  .filter((name) => !isMessages(name))
  .map(read)
  .join("\n");

const literals = new Set([...code.matchAll(/"(\w+)"/g)].map(([, text]) => text));
/** Prefixes of the keys that are built from a template, such as `alarm_${code}`. */
const prefixes = [...code.matchAll(/`(\w{3,})\$\{/g)].map(([, prefix]) => prefix);

const definedIn = new Map();
const problems = [];
for (const file of files.filter(isMessages)) {
  for (const [, key] of read(file).matchAll(/^ {2}(\w+): \[/gm)) {
    if (definedIn.has(key)) problems.push(`${file}: ${key} is also defined in ${definedIn.get(key)}`);
    definedIn.set(key, file);
    if (!literals.has(key) && !prefixes.some((it) => key.startsWith(it))) problems.push(`${file}: ${key} is unused`);
  }
}
if (definedIn.size === 0) problems.push("no messages found");
for (const problem of problems) console.error(problem);
process.exitCode = problems.length === 0 ? 0 : 1;
