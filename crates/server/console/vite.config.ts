// Builds the console into files with fixed names. Their URL prefix contains a content hash, so browsers can cache them
// indefinitely. The server reads the prefix from index.html, and makes it relative to the requested page.

import { createHash } from "node:crypto";
import { defineConfig, type Plugin } from "vite";

import { collectLicenses } from "./licenses.ts";
import { CHINESE } from "./src/messages/chinese.ts";
import { ENGLISH } from "./src/messages/english.ts";

const SERVER = process.env.QUORATE_SERVER ?? "http://127.0.0.1:8848";

/** Placeholder URL prefix, replaced once the content hash is known. */
const PLACEHOLDER_BASE = "/console/-/HASH/";

/** Replaces each language's module with its value, so that a browser fetches only the language that it shows. */
function languages(): Plugin {
  return {
    name: "languages",
    apply: "build",
    load(id) {
      if (id.endsWith("/src/messages/english.ts")) return `export const ENGLISH = ${JSON.stringify(ENGLISH)};`;
      if (id.endsWith("/src/messages/chinese.ts")) return `export const CHINESE = ${JSON.stringify(CHINESE)};`;
      return null;
    },
  };
}

/** Emits LICENSES.txt and inserts the content hash into asset URLs. */
function page(): Plugin {
  return {
    name: "page",
    apply: "build",
    enforce: "post",
    generateBundle(_options, bundle) {
      this.emitFile({
        type: "asset",
        fileName: "LICENSES.txt",
        source: collectLicenses([...this.getModuleIds()]),
      });
      const hash = createHash("sha256");
      const files = Object.values(bundle).toSorted((a, b) => (a.fileName < b.fileName ? -1 : 1));
      for (const file of files) hash.update(file.fileName).update(file.type === "chunk" ? file.code : file.source);
      const base = `/console/-/${hash.digest("hex").slice(0, 16)}/`;
      for (const file of files) {
        if (file.type === "chunk") file.code = file.code.replaceAll(PLACEHOLDER_BASE, base);
        else if (file.fileName === "index.html") file.source = String(file.source).replaceAll(PLACEHOLDER_BASE, base);
      }
    },
  };
}

export default defineConfig(({ command }) => ({
  base: command === "build" ? PLACEHOLDER_BASE : "/console/",
  // Scripts and styles do not know the console's path prefix.
  experimental: { renderBuiltUrl: (_file, { hostType }) => (hostType === "html" ? undefined : { relative: true }) },
  publicDir: false,
  plugins: [languages(), page()],
  build: {
    target: "es2022",
    cssTarget: ["chrome123", "firefox120", "safari17.5"],
    outDir: "dist",
    assetsInlineLimit: 0,
    modulePreload: false,
    cssCodeSplit: false,
    rolldownOptions: {
      output: {
        entryFileNames: "app.js",
        chunkFileNames: "[name].js",
        assetFileNames: ({ names }) => (names.some((name) => name.endsWith(".css")) ? "app.css" : "[name][extname]"),
      },
    },
  },
  server: {
    // The server compares `Origin` with `Host`, so the proxy must not change `Host`.
    proxy: { "/v3": { target: SERVER }, "/nacos": { target: SERVER }, "/quorate": { target: SERVER } },
  },
}));
