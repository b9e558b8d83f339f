// Adds a policy, rollouts, integrations and masked secrets to the data of `seed.mjs`, for screenshots.

import { once } from "node:events";
import { createServer } from "node:http";

import { listen } from "./client.mjs";
import { client, yaml } from "./seed.mjs";
import { NAME, PASSWORD, until } from "./server.mjs";

/** The flags that `seedRollouts` needs on every node. */
export const ROLLOUT_FLAGS = ["--rollout-check-interval", "1s"];

const POLICY = {
  rules: [
    { group: "dubbo" },
    { group: "mapping" },
    { dataId: "gateway.*", approvals: 1, strategy: "careful", freeze: true },
    { dataId: "accounts.*", approvals: 2, freeze: true },
    { group: "*", freeze: true },
  ],
  strategies: {
    careful: {
      steps: [
        { count: 1, bake: "15s" },
        { percent: 25, bake: "2m" },
        { percent: 50, bake: "5m", manual: true },
        { percent: 100, bake: "10m" },
      ],
      gates: [{ type: "prometheus", endpoint: "metrics", query: 'max(error_ratio{pod_ip=~"${cohort}"})', max: 0.01 }],
    },
  },
};

/** Starts a stand-in for Prometheus and for two webhook receivers, one of which is down. */
async function startReceiver() {
  const receiver = createServer((request, response) => {
    request.resume();
    const data = { resultType: "vector", result: [{ metric: {}, value: [Date.now() / 1000, "0.002"] }] };
    response.writeHead(request.url.startsWith("/chat") ? 503 : 200).end(JSON.stringify({ status: "success", data }));
  });
  await once(receiver.listen(0, "127.0.0.1"), "listening");
  return receiver.unref();
}

async function seedIntegrations(admin, port) {
  const put = (path, body) => admin(`/quorate/v1/${path}`, body, { json: true, method: "PUT" });
  const url = (path) => `http://127.0.0.1:${port}${path}`;
  await put("endpoints/metrics", { url: url(""), namespaces: "prod", authorization: "Bearer example" });
  await put("endpoints/deploy-log", { url: url("/events"), namespaces: "*" });
  await put("endpoints/chat", { url: url("/chat"), namespaces: "*" });
  await put("webhooks/all-changes", { endpoint: "deploy-log" });
  await put("webhooks/on-call", { endpoint: "chat", types: ["rollout.*", "policy.*"], namespace: "prod" });
}

async function seedPolicies(admin) {
  const publish = (namespaceId, groupName, dataId, type, content) =>
    admin("/v3/console/cs/config", { namespaceId, groupName, dataId, type, content });
  const [from, end] = [30, 38].map(
    (days) => `${new Date(Date.now() + days * 86_400_000).toISOString().slice(0, 10)}T00:00:00Z`,
  );
  const policy = { ...POLICY, freezes: [{ from, until: end, reason: "Spring Festival" }] };
  await publish("prod", "QUORATE", "policy.json", "json", JSON.stringify(policy, undefined, 2));
  await publish("staging", "QUORATE", "secrets.json", "json", '{"keys": ["*password*", "*token*"]}');
  for (const [pool, password] of [
    [20, "first"],
    [25, "second"],
  ]) {
    const content = yaml("orders", { ns: "staging", pool }).replace(
      "    hikari",
      `    password: ${password}\n    hikari`,
    );
    await publish("staging", "DEFAULT_GROUP", "orders.yaml", "yaml", content);
  }
  await admin(
    "/quorate/v1/freezes",
    { namespace: "dev", durationMs: 7_200_000, reason: "Database migration" },
    { json: true },
  );
}

/** Creates rollouts 1 to 5: completed, rolled back, running, scheduled and awaiting review. Returns a cleanup function. */
export async function seedRollouts(server) {
  const admin = await client(server.address, NAME);
  await admin("/v3/auth/user", { username: "reviewer", password: PASSWORD });
  await admin("/v3/auth/role", { role: "reviewers", username: "reviewer" });
  await admin("/v3/auth/permission", { role: "reviewers", resource: "prod:*:config/*", action: "vm" });
  const deployer = await client(server.address, "deployer");
  const reviewer = await client(server.address, "reviewer");
  const receiver = await startReceiver();
  await seedIntegrations(admin, receiver.address().port);
  await seedPolicies(admin);

  const token = await server.logIn();
  const fatal = yaml("search", { pool: 0 });
  const connect = (app, subnet, length) =>
    Array.from({ length }, (_, at) =>
      listen(server, `${app}.yaml`, `10.0.${subnet}.${11 + at}`, { namespace: "prod", token, exitsOn: fatal }),
    );
  const clients = await Promise.all([...connect("gateway", 4, 24), ...connect("search", 6, 8)]);
  const create = async (app, values, reason, more) => {
    const publish = {
      namespace: "prod",
      group: "DEFAULT_GROUP",
      dataId: `${app}.yaml`,
      type: "yaml",
      description: `${app[0].toUpperCase()}${app.slice(1)} service`,
      content: yaml(app, values),
    };
    await deployer("/quorate/v1/rollouts", { changes: [{ publish }], reason, ...more }, { json: true });
  };
  await create("shipping", { timeout: "5s" }, "Allow for the new carrier API");
  const steps = [
    { percent: 25, bake: "5m" },
    { percent: 100, bake: "10m" },
  ];
  await create("search", { pool: 0 }, "Let the driver size the pool", { strategy: { steps } });
  await create("gateway", { pool: 60, timeout: "3s" }, "Raise limits for the holiday sale");
  await create("inventory", { pool: 40, timeout: "4s" }, "Resize the pool overnight", {
    notBefore: Date.now() + 43_200_000,
  });
  await create("accounts", { timeout: "1s" }, "Fail faster when the database is slow");
  for (const id of [3, 5]) await reviewer(`/quorate/v1/rollouts/${id}/approve`, {}, { json: true });
  const show = async (id) => JSON.parse(await server.request("GET", `/quorate/v1/rollouts/${id}`));
  await until("the rollback", async () => (await show(2)).state === "rolled_back");
  await until("the second step", async () => (await show(3)).step === 2, 90_000);
  return async () => {
    await Promise.all(clients.map((it) => it.stop()));
    receiver.close();
  };
}
