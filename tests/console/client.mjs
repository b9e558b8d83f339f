// A config listener that uses HTTP long polling, like a Nacos 1.x client.

import { until } from "./server.mjs";

const [FIELD_SEPARATOR, ENTRY_SEPARATOR] = ["\u0002", "\u0001"];

/** Listens from the given source address until it is stopped, or until it receives the content `exitsOn`. */
export async function listen(server, dataId, ip, { namespace, exitsOn, token } = {}) {
  const control = new AbortController();
  const { signal } = control;
  const headers = { Authorization: `Bearer ${token ?? (await server.logIn())}`, "X-Forwarded-For": ip };
  const get = async () => {
    const params = new URLSearchParams({ dataId, groupName: "DEFAULT_GROUP", namespaceId: namespace ?? "public" });
    const response = await fetch(`${server.address}/nacos/v3/client/cs/config?${params}`, { headers, signal });
    return (await response.json()).data;
  };
  let current = await get();
  const run = async () => {
    while (current.content !== exitsOn) {
      const fields = [dataId, "DEFAULT_GROUP", current.md5, ...(namespace ? [namespace] : [])];
      const body = new URLSearchParams({ "Listening-Configs": fields.join(FIELD_SEPARATOR) + ENTRY_SEPARATOR });
      const more = { "Long-Pulling-Timeout": "30000" };
      const path = "/nacos/v1/cs/configs/listener";
      const sent = { method: "POST", headers: { ...headers, ...more }, body, signal };
      if ((await (await fetch(server.address + path, sent)).text()) !== "") current = await get();
    }
  };
  const ended = run().catch((error) => {
    if (!signal.aborted) throw error;
  });
  // `stop` reports the failure. An unhandled rejection would hide the error that ended the servers.
  ended.catch(() => undefined);
  return {
    content: () => current.content,
    /** Waits until the client has received this content. */
    has: (content) => until(`${ip} has ${content}`, async () => current.content === content),
    stop() {
      control.abort();
      return ended;
    },
  };
}
