// A process with a config and a naming connection over gRPC, like a Nacos 2.x client. It ignores change notifications.

import assert from "node:assert/strict";
import { connect } from "node:http2";
import { buffer } from "node:stream/consumers";

import { until } from "./server.mjs";

const GROUP = "DEFAULT_GROUP";

const varint = (value) => (value < 128 ? [value] : [(value & 127) | 128, ...varint(value >> 7)]);

/** Encodes a length-delimited protobuf field. */
function field(number, ...parts) {
  const bytes = Buffer.concat(parts.map((it) => Buffer.from(it)));
  return Buffer.concat([Buffer.from([(number << 3) | 2, ...varint(bytes.length)]), bytes]);
}

/** Encodes a `Payload` of nacos.proto as a gRPC message. */
function encode(type, body, { ip, token }) {
  const metadata = field(2, field(3, type), field(8, ip), field(7, field(1, "accessToken"), field(2, token)));
  const message = Buffer.concat([Buffer.alloc(5), metadata, field(3, field(2, JSON.stringify(body)))]);
  message.writeUInt32BE(message.length - 5, 1);
  return message;
}

async function openConnection(server, module, identity) {
  const session = connect(server.grpc).on("error", () => undefined);
  const open = (path) => session.request({ ":method": "POST", ":path": path, "content-type": "application/grpc" });
  const call = async (type, body = {}) => {
    const response = await buffer(open("/Request/request").end(encode(`${type}Request`, body, identity)));
    return JSON.parse(response.subarray(response.indexOf('{"')));
  };
  await call("ServerCheck");
  const stream = open("/BiRequestStream/requestBiStream").on("error", () => undefined);
  stream.on("data", (pushes) => {
    for (const [, type, requestId] of String(pushes).matchAll(/([A-Z]\w+)Request.*?"requestId":"(\w+)"/gs))
      stream.write(encode(`${type}Response`, { resultCode: 200, requestId }, identity));
  });
  const labels = { source: "sdk", module, AppName: "unknown", ...identity.labels };
  const clientVersion = `Nacos-Java-Client:v${identity.version ?? "2.5.1"}`;
  stream.write(encode("ConnectionSetupRequest", { clientVersion, labels }, identity));
  await until("the connection setup", async () => (await call("HealthCheck")).resultCode === 200);
  return { call, close: () => session.destroy() };
}

/** Starts a process that reads and listens to configs, registers `service` and subscribes to the services in `calls`. */
export async function startProcess(server, service, ip, options = {}) {
  const { namespace = "public", listens = [], reads = [], calls = [], version, labels } = options;
  const identity = { ip, version, labels, token: options.token ?? (await server.logIn()) };
  const md5s = new Map();
  const connections = [];
  const kill = () => connections.splice(0).forEach((it) => it.close());
  /** Opens both connections. Like an SDK that reconnects, it reads no config a second time. */
  const connectAll = async () => {
    kill();
    const config = await openConnection(server, "config", identity);
    connections.push(config);
    for (const dataId of [...listens, ...reads]) {
      const key = { tenant: namespace, group: GROUP, dataId };
      if (!md5s.has(dataId)) md5s.set(dataId, (await config.call("ConfigQuery", key)).md5 ?? "");
      const configListenContexts = [{ ...key, md5: md5s.get(dataId) }];
      if (listens.includes(dataId)) await config.call("ConfigBatchListen", { listen: true, configListenContexts });
    }
    const naming = await openConnection(server, "naming", identity);
    connections.push(naming);
    const key = (serviceName) => ({ namespace, groupName: GROUP, serviceName });
    const instance = { ip, port: 8080 };
    const registered = await naming.call("Instance", { ...key(service), type: "registerInstance", instance });
    assert.equal(registered.resultCode, 200, registered.message);
    for (const name of calls) await naming.call("SubscribeService", { ...key(name), subscribe: true, clusters: "" });
  };
  await connectAll();
  return { kill, reconnect: connectAll };
}
