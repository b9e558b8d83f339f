// Loopback ports for the servers that cannot choose their own.

import { once } from "node:events";
import { connect, createServer } from "node:net";

import { until } from "./server.mjs";

/** Returns distinct ports that are free now. */
export async function freePorts(count) {
  const listeners = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(listeners.map((it) => once(it, "listening")));
  const ports = listeners.map((it) => it.address().port);
  await Promise.all(listeners.map((it) => new Promise((resolve) => it.close(resolve))));
  return ports;
}

export const untilListening = (name, port, timeoutMs) =>
  until(
    name,
    async () => {
      const socket = connect(port, "127.0.0.1");
      await once(socket, "connect");
      return socket.destroy();
    },
    timeoutMs,
  );
