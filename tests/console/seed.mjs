// Fills a test cluster with the data of a small online shop, for screenshots.

import { createHash } from "node:crypto";
import { setTimeout as pause } from "node:timers/promises";

import { NAME, PASSWORD } from "./server.mjs";

const GROUP = "DEFAULT_GROUP";
const HEARTBEAT_INTERVAL_MS = 5000;
const NAMESPACES = [
  ["prod", "Production", "Customer-facing workloads"],
  ["staging", "Staging", "Release candidates and load tests"],
  ["dev", "Development", "Shared by all developers"],
];
const APPLICATIONS = ["orders", "payments", "inventory", "gateway", "checkout", "search", "shipping", "accounts"];

export const yaml = (app, { ns = "prod", pool = 20, timeout = "2s" } = {}) => `# Settings of the ${app} service
server:
  port: 8080
  shutdown: graceful

spring:
  datasource:
    url: jdbc:mysql://db.${ns}.internal:3306/${app}
    hikari:
      maximum-pool-size: ${pool}
      connection-timeout: 3000

${app}:
  timeout: ${timeout}
  retries: 3
  features:
    express-checkout: false
`;

const SHARED_CONFIGS = [
  ["application.properties", GROUP, "properties", "Defaults for all services", "logging.level.root=INFO\n"],
  ["feature-flags.json", GROUP, "json", "Feature flags", '{\n  "newCart": true,\n  "giftCards": false\n}\n'],
  ["logback.xml", GROUP, "xml", "Log format", '<configuration>\n  <root level="INFO"/>\n</configuration>\n'],
  ["gateway-flow-rules", "SENTINEL_GROUP", "json", "Rate limits", '[{ "resource": "orders", "count": 500 }]\n'],
  ["seata.properties", "SEATA_GROUP", "properties", "Distributed transactions", "store.mode=db\n"],
];

/** Logs in, and returns a function that sends a form, or a JSON body if `json` is set, as that user. */
export async function client(address, username) {
  const body = new URLSearchParams({ username, password: PASSWORD });
  const { accessToken } = await (await fetch(`${address}/v3/auth/user/login`, { method: "POST", body })).json();
  return async (path, params, { headers = {}, json = false, method = "POST", signal } = {}) => {
    const response = await fetch(address + path, {
      method,
      headers: {
        Authorization: `Bearer ${accessToken}`,
        ...(json && { "Content-Type": "application/json" }),
        ...headers,
      },
      body: json ? JSON.stringify(params) : new URLSearchParams(params),
      signal,
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
    return text;
  };
}

async function seedAccess(admin) {
  for (const [username, role, resource, action] of [
    ["deployer", "release-managers", "*:*:*", "rw"],
    ["developer", "developers", "dev:*:*", "rw"],
    ["orders-app", "prod-readers", "prod:*:config/*", "r"],
  ]) {
    await admin("/v3/auth/user", { username, password: PASSWORD });
    await admin("/v3/auth/role", { role, username });
    await admin("/v3/auth/permission", { role, resource, action });
  }
  const addToken = { name: "deployer", roles: null, seconds: 30 * 86_400 };
  await admin("/quorate/v1/access", { addToken }, { json: true });
}

async function seedConfigs(admin, deployer) {
  const path = "/v3/console/cs/config";
  const service = (namespaceId, app, content) => ({
    namespaceId,
    groupName: GROUP,
    dataId: `${app}.yaml`,
    type: "yaml",
    content,
    appName: app,
    desc: `${app[0].toUpperCase()}${app.slice(1)} service`,
    configTags: ["orders", "payments", "checkout"].includes(app) ? "critical" : "",
  });
  for (const [index, [ns]] of NAMESPACES.entries()) {
    const apps = APPLICATIONS.slice(0, APPLICATIONS.length - index);
    await Promise.all(apps.map((app, at) => admin(path, service(ns, app, yaml(app, { ns: at < 3 ? ns : "prod" })))));
    await Promise.all(
      SHARED_CONFIGS.map(([dataId, groupName, type, desc, content]) =>
        admin(path, { namespaceId: ns, groupName, dataId, type, desc, content }),
      ),
    );
  }
  const change = (app, values, note) => ({ ...service("prod", app, yaml(app, values)), note });
  await deployer(path, change("orders", { pool: 30 }, "Raise the pool size for the holiday sale"));
  await admin(path, change("inventory", { timeout: "4s" }, "Allow for the slower warehouse API"));
  await deployer(path, change("payments", { timeout: "1s" }, "Try a shorter timeout"), {
    headers: { betaIps: "10.0.2.11,10.0.2.12" },
  });
  await deployer(path, { ...change("checkout", { pool: 40 }, "Canary for the new pool size"), tag: "canary" });
  await deployer(path, change("orders", { pool: 30, timeout: "3s" }, "Fix timeouts at peak load"));
}

/** Registers instances and listeners, and keeps them alive until `signal` aborts. */
async function runClients(admin, unhealthyPort, signal) {
  const instances = APPLICATIONS.flatMap((serviceName, index) =>
    Array.from({ length: 3 - (index % 2) }, (_, at) => ({
      namespaceId: "prod",
      groupName: GROUP,
      serviceName,
      ip: `10.0.${index + 1}.${11 + at}`,
      port: 8080,
      enabled: serviceName !== "shipping",
      metadata: JSON.stringify({ zone: `eu-west-1${"abc"[at]}`, version: "2.4.1" }),
    })),
  );
  // Ephemeral instances get no health checks, so nothing connects to these addresses.
  const register = () => Promise.all(instances.map((it) => admin("/nacos/v3/client/ns/instance", it, { signal })));
  await register();
  for (const ip of ["127.0.0.1", "127.0.0.9"]) {
    await admin("/nacos/v3/admin/ns/instance", {
      namespaceId: "prod",
      serviceName: "legacy-billing",
      ip,
      port: unhealthyPort,
      ephemeral: false,
      healthy: ip === "127.0.0.1",
    });
  }
  const md5 = createHash("md5")
    .update(yaml("orders", { pool: 30, timeout: "3s" }))
    .digest("hex");
  const listen = (ip) =>
    admin(
      "/nacos/v1/cs/configs/listener",
      { "Listening-Configs": `${["orders.yaml", GROUP, md5, "prod"].join("\u0002")}\u0001` },
      { headers: { "Long-Pulling-Timeout": "30000", "X-Forwarded-For": ip, "Client-AppName": "orders" }, signal },
    );
  const repeat = async (step, intervalMs) => {
    try {
      for (;;) await Promise.all([step(), pause(intervalMs, undefined, { signal })]);
    } catch (error) {
      if (!signal.aborted) console.error(`a seeded client stopped: ${error}`);
    }
  };
  void repeat(register, HEARTBEAT_INTERVAL_MS);
  for (const ip of ["10.0.1.11", "10.0.1.12", "10.0.1.13"]) void repeat(() => listen(ip), 1000);
}

/** Seeds a cluster from `start`. Returns a function that stops the simulated clients. */
export async function seed({ address, ports }) {
  const admin = await client(address, NAME);
  for (const [customNamespaceId, namespaceName, namespaceDesc] of NAMESPACES) {
    await admin("/v3/console/core/namespace", { customNamespaceId, namespaceName, namespaceDesc });
  }
  await seedAccess(admin);
  await seedConfigs(admin, await client(address, "deployer"));
  await admin(
    "/quorate/v1/locks/acquire",
    { name: "nightly-settlement", owner: "payments-1", ttlMs: 600_000 },
    { json: true },
  );
  const controller = new AbortController();
  await runClients(admin, ports[0], controller.signal);
  return () => controller.abort();
}
