// Collects the licenses of the bundled packages into one text.

import { existsSync, readFileSync, readdirSync } from "node:fs";
import { dirname, join } from "node:path";

interface Manifest {
  name: string;
  version: string;
  license: string;
}

const MANIFEST = "package.json";

/** Returns the directory of the package that contains a module. */
function packageOf(module: string): string | undefined {
  const inside = module.match(/^\0?(.*\/node_modules\/(?:@[^/]+\/)?[^/]+)\//);
  return inside?.[1];
}

function readLicense(folder: string): string {
  const name = readdirSync(folder).find((file) => /^licen[cs]e/i.test(file));
  return name === undefined ? "" : readFileSync(join(folder, name), "utf8").trim();
}

/**
 * Returns one section per distinct license text, headed by the packages that use it.
 *
 * @throws if a package has no license file
 */
export function collectLicenses(modules: Iterable<string>): string {
  const folders = new Set<string>();
  for (const module of modules) {
    const folder = packageOf(module);
    if (folder !== undefined && existsSync(join(folder, MANIFEST))) folders.add(folder);
  }
  const packages = new Map<string, string[]>();
  for (const folder of folders) {
    const manifest = JSON.parse(readFileSync(join(folder, MANIFEST), "utf8")) as Manifest;
    const text = readLicense(folder) || readLicense(dirname(folder));
    if (text === "") throw new Error(`${manifest.name} comes without its licence`);
    const title = `${manifest.name} ${manifest.version} (${manifest.license})`;
    packages.set(text, [...(packages.get(text) ?? []), title]);
  }
  const parts = [...packages].map(([text, titles]) => `${titles.toSorted().join("\n")}\n\n${text}\n`);
  const rule = `\n${"-".repeat(78)}\n\n`;
  return `The console of Quorate contains these packages.\n${rule}${parts.toSorted().join(rule)}`;
}
