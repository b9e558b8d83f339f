// The health path of a staged publish, which is the console's form of `--probe`.

import type { InlineStrategy, Strategy } from "../../api/rollouts.ts";

type Gate = Strategy["gates"][number];

const MAX_PORT = 65_535;

/** Parses `/PATH` or `:PORT/PATH`. */
export function parseProbe(text: string): Gate | undefined {
  const [, port, path] = /^(?::([1-9]\d*))?(\/[\w.~/-]*)$/.exec(text) ?? [];
  if (path === undefined || Number(port) > MAX_PORT) return undefined;
  return { type: "probe", path, ...(port !== undefined && { port: Number(port) }) };
}

export function withProbe(strategy: InlineStrategy, probe: Gate): InlineStrategy {
  const { gates = [] } = strategy;
  const hasProbe = gates.some((it) => it.type === "probe" && it.path === probe.path && it.port === probe.port);
  return hasProbe ? strategy : { ...strategy, gates: [...gates, probe] };
}
