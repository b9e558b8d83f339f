// Point-in-time restore API. The server reads the old versions itself, so no content passes through the browser.

import { requestJson } from "./client.ts";
import type { Exact, Sent } from "./exact.ts";
import type { Schemas } from "./schema.ts";

export type RestoreChange = RestorePlan["changes"][number];
export type RestorePlan = Schemas["RestorePlan"];
export type RestoreRequest = { namespace: string; prune: boolean } & ({ time: number } | { revision: number });

export const planRestore = (json: RestoreRequest, signal?: AbortSignal): Promise<RestorePlan> =>
  requestJson("POST", "/quorate/v1/restore/plan", { json, signal });

/** The server's limits for one atomic request. The size leaves room for names and metadata. */
const [MAX_BATCH_CHANGES, MAX_BATCH_BYTES] = [1000, 7 << 20];

export function splitIntoBatches(changes: RestoreChange[]): RestoreChange[][] {
  const batches: RestoreChange[][] = [];
  let bytes = 0;
  for (const change of changes) {
    const last = batches.at(-1);
    const fits = last !== undefined && last.length < MAX_BATCH_CHANGES && bytes + change.bytes <= MAX_BATCH_BYTES;
    if (fits) last.push(change);
    else batches.push([change]);
    bytes = (fits ? bytes : 0) + change.bytes;
  }
  return batches;
}

type RestoreOptions = Sent<Omit<Schemas["Restore"], "changes">>;

/** Restores one batch atomically, or creates a rollout for it. Fails if a config has changed since the plan. */
export async function restoreBatch<Options extends RestoreOptions>(
  batch: RestoreChange[],
  options: Exact<Options, RestoreOptions>,
): Promise<Schemas["RestoreResult"]> {
  const fields: RestoreOptions = options;
  const changes = batch.map(({ namespace, group, dataId, expectedRevision }) => ({
    namespace,
    group,
    dataId,
    expectedRevision,
  }));
  return requestJson("POST", "/quorate/v1/restore", { json: { ...fields, changes } });
}
