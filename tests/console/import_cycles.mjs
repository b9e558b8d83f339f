// Fails if the console's source files import each other in a cycle. Type-only and dynamic imports count too.

import { readFileSync, readdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

const SOURCE_DIR = fileURLToPath(new URL("../../crates/server/console/src", import.meta.url));
const RELATIVE_IMPORT = /\b(?:from|import)\s*\(?\s*["'](\.\.?\/[^"']+)["']/g;

/** Returns the files that `file` imports. All paths are relative to the source directory. */
function importsOf(file) {
  const source = readFileSync(join(SOURCE_DIR, file), "utf8");
  return [...source.matchAll(RELATIVE_IMPORT)].map((match) => join(dirname(file), match[1]));
}

const visited = new Set();

/** Searches depth first and reports each import that leads back to one of `ancestors`. */
function visit(file, ancestors) {
  if (ancestors.includes(file)) {
    console.error(`import cycle: ${[...ancestors.slice(ancestors.indexOf(file)), file].join(" -> ")}`);
    process.exitCode = 1;
  }
  if (visited.has(file)) return;
  visited.add(file);
  for (const imported of importsOf(file)) visit(imported, [...ancestors, file]);
}

const files = readdirSync(SOURCE_DIR, { recursive: true }).filter((file) => /\.tsx?$/.test(file));
if (files.length === 0) throw new Error(`no TypeScript files found in ${SOURCE_DIR}`);
for (const file of files) visit(file, []);
