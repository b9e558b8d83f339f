// Adds 100 applications to the sample data, a few of them with problems.

import { startProcess } from "./grpc_client.mjs";

const AREAS = "billing cart catalog coupon fraud invoice loyalty pricing returns warehouse".split(" ");
const ROLES = "api audit cache events export gateway indexer reports scheduler worker".split(" ");
const VERSIONS = ["2.5.1", "3.0.3", "2.2.3"];
const SETTINGS = `db:
  url: jdbc:mysql://db.example.com/shop
  pool:
    maxSize: 20
cache:
  ttl: 10m
`;
const limits = (threads) => `threads: ${threads}
db.pool.max-size: 10
---
spring.config.activate.on-profile: sale
db.pool.max-size: 50
`;

/** Returns a function that stops the processes. */
export async function seedFleet(server) {
  const token = await server.logIn();
  const publish = (dataId, content, note = "") => server.publish(dataId, content, { namespaceId: "prod", note });
  const processes = [];
  for (const [subnet, area] of AREAS.entries()) {
    await publish(`${area}.yaml`, SETTINGS);
    await publish(`${area}-limits.yaml`, limits(8));
    for (const [host, role] of [...ROLES, "api", "api", "api"].entries()) {
      const name = `${area}-${role}`;
      const listens = name === "coupon-worker" ? ["coupon.yml", "feature-flag.json"] : [`${area}.yaml`];
      const calls = role === "api" ? [`${area}-cache`, "orders"] : [`${area}-api`];
      const uses = { namespace: "prod", listens, reads: [`${area}-limits.yaml`], calls };
      if (area === "cart" && host === 11) await publish("cart-limits.yaml", limits(64), "Prepare for the sale");
      const identity = { token, version: VERSIONS[subnet % VERSIONS.length] };
      const process = await startProcess(server, name, `10.1.${subnet}.${host + 10}`, { ...uses, ...identity });
      if (name === "cart-cache" || (area === "cart" && host === 12)) process.kill();
      else processes.push(process);
    }
  }
  return () => processes.forEach((it) => it.kill());
}
