// Test servers with an administrator account, on ephemeral ports.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";

export const NAME = "nacos";
export const PASSWORD = "S3cret!x";
const START_MS = 30_000;

/** Polls until the callback returns a result or the timeout expires. */
export async function until(description, condition, timeoutMs = START_MS) {
  const end = Date.now() + timeoutMs;
  for (;;) {
    const found = await condition().catch(() => undefined);
    if (found) return found;
    if (Date.now() > end) throw new Error(`timed out after ${timeoutMs} ms waiting for ${description}`);
    await pause(50);
  }
}

/** Starts a TCP listener that acts as an instance for the server's health checks. */
async function instance() {
  const listener = createServer((socket) => socket.on("error", () => undefined).end()).listen(0, "127.0.0.1");
  await once(listener, "listening");
  return listener;
}

export const BINARY = process.env.QUORATE_BINARY ?? "target/debug/quorate";

/** Starts one node in its own directory, on ephemeral ports or on those of its previous run. */
async function node(data, flags, previous = {}) {
  const listen = ["http", "grpc", "peer"].flatMap((it) => [`--${it}-listen`, `127.0.0.1:${previous[it] ?? 0}`]);
  const child = spawn(BINARY, ["serve", "--data-dir", data, ...listen, ...flags], {
    stdio: ["ignore", "ignore", "inherit"],
  });
  const ended = new Promise((resolve) => child.once("exit", resolve));
  const ports = await until("ports.json", async () => JSON.parse(await readFile(join(data, "ports.json"), "utf8")));
  const address = `http://127.0.0.1:${ports.http}`;
  await until("readiness", async () => (await fetch(`${address}/v3/console/health/readiness`)).ok);
  const stop = () => {
    child.kill();
    return ended;
  };
  const restart = async () => {
    await stop();
    return node(data, flags, ports);
  };
  const grpc = `http://127.0.0.1:${ports.grpc}`;
  return { address, grpc, peer: `127.0.0.1:${ports.peer}`, pid: child.pid, stop, restart };
}

/** Starts a cluster from QUORATE_BINARY, or from the debug build by default. `flags` apply to the first node only. */
export async function start(size = 1, flags = [], sharedFlags = [], parent = tmpdir()) {
  const home = await mkdtemp(join(parent, "quorate-console-"));
  const secret = join(home, "password");
  await writeFile(secret, PASSWORD);
  const clusterSecret = join(home, "cluster-secret");
  await writeFile(clusterSecret, "the secret of the test cluster", { mode: 0o600 });
  const auth = ["--auth", "enforce", "--first-password-file", secret];
  const shared = ["--probe-networks", "127.0.0.0/8", "--cluster-secret-file", clusterSecret, ...sharedFlags];
  const instances = await Promise.all([instance(), instance()]);
  const first = await node(join(home, "1"), [...auth, ...shared, ...flags]);
  const joining = ["--join-only", "--peers", first.peer, ...shared];
  const others = Array.from({ length: size - 1 }, (_, at) => node(join(home, String(at + 2)), joining));
  const nodes = [first, ...(await Promise.all(others))];
  const { address } = first;
  let token = "";
  /** Sends an API request that must succeed. */
  const request = async (method, path, params = {}, headers = {}) => {
    const query = new URLSearchParams(params).toString();
    const isInBody = method === "POST" || method === "PUT";
    const url = isInBody || query === "" ? address + path : `${address}${path}?${query}`;
    const sent = token === "" ? headers : { Authorization: `Bearer ${token}`, ...headers };
    if (isInBody) sent["Content-Type"] = "application/x-www-form-urlencoded";
    const response = await fetch(url, { method, headers: sent, body: isInBody ? query : undefined });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
    return text;
  };
  const logIn = async () => {
    token = "";
    const credentials = { username: NAME, password: PASSWORD };
    token = JSON.parse(await request("POST", "/v3/auth/user/login", credentials)).accessToken;
    return token;
  };
  await until("a login", logIn);
  return {
    address,
    grpc: first.grpc,
    addresses: nodes.map((it) => it.address),
    grpcAddresses: nodes.map((it) => it.grpc),
    /** Runs a CLI command as the administrator, and returns its output. */
    async run(group, ...args) {
      const env = { ...process.env, QUORATE_TOKEN: await logIn() };
      return (await promisify(execFile)(BINARY, [group, "--server", address, ...args], { env })).stdout;
    },
    /** Process IDs, in node order. */
    get pids() {
      return nodes.map((it) => it.pid);
    },
    /** Restarts the first node. */
    async restart() {
      nodes[0] = await nodes[0].restart();
      await until("a login", logIn);
    },
    request,
    logIn,
    /** A listening port for instances registered at 127.0.0.1. */
    ports: instances.map((it) => it.address().port),
    publish: (dataId, content, more = {}) =>
      request("POST", "/v3/console/cs/config", { dataId, groupName: "DEFAULT_GROUP", content, ...more }),
    /** Publishes `count` configs in a namespace. The last is `item-<count - 1>`. */
    async fill(namespace, count) {
      const headers = { Authorization: `Bearer ${await logIn()}`, "Content-Type": "application/json" };
      const digits = String(count).length;
      for (let from = 0; from < count; from += 1000) {
        const changes = Array.from({ length: Math.min(1000, count - from) }, (_, at) => {
          const dataId = `item-${String(from + at).padStart(digits, "0")}`;
          return { publish: { namespace, group: "DEFAULT_GROUP", dataId, content: dataId, type: "text" } };
        });
        const body = JSON.stringify({ changes });
        const response = await fetch(`${address}/quorate/v1/changes`, { method: "POST", headers, body });
        if (!response.ok) throw new Error(`changes from ${from}: ${response.status} ${await response.text()}`);
      }
    },
    async stop() {
      await Promise.all(nodes.map((it) => it.stop()));
      for (const it of instances) it.close();
      await rm(home, { recursive: true });
    },
  };
}
