// Policy API: a namespace's requirements for config changes, and its freezes.

import { requestJson } from "./client.ts";
import { type ConfigKey, keyParams, MAX_PAGE_SIZE, RULES_GROUP } from "./configs.ts";
import type { Sent } from "./exact.ts";
import type { Schemas } from "./schema.ts";

export type Freeze = NonNullable<PolicyStatus["freeze"]>;
export type FreezeScope = NonNullable<PolicyStatus["freezeScope"]>;
export type KeyPolicy = NonNullable<PolicyStatus["key"]>;
export type PolicyStatus = Schemas["Policy"];

export const policyKey = (namespace: string): ConfigKey => ({ namespace, group: RULES_GROUP, id: "policy.json" });

export const isPolicyKey = ({ group, id }: ConfigKey): boolean => group === RULES_GROUP && id === "policy.json";

export async function getPolicy(target: string | ConfigKey, signal?: AbortSignal): Promise<PolicyStatus> {
  const params = typeof target === "string" ? { namespace: target } : keyParams(target);
  return await requestJson("GET", "/quorate/v1/policy", { params, signal });
}

/** Returns the namespaces that have a policy whose config the user may see. */
export async function listPolicyNamespaces(signal: AbortSignal): Promise<string[]> {
  const params = { group: RULES_GROUP, dataId: "policy.json", limit: MAX_PAGE_SIZE };
  const { configs } = await requestJson("GET", "/quorate/v1/configs", { params, signal });
  return configs.map((it) => it.namespace);
}

export type PolicyCheck = Schemas["PolicyCheck"];

export const checkPolicy = (namespace: string, content: string, signal?: AbortSignal): Promise<PolicyCheck> =>
  requestJson("POST", "/quorate/v1/policy/check", { json: { namespace, content }, signal });

/** A freeze in the policy's JSON: RFC 3339 times, or a weekly window such as `Fri 18:00-Mon 08:00`. */
export type FreezeWindow = Sent<Schemas["FreezeAdded"]["freeze"]>;

/** The parts of a valid policy's JSON that the console displays. */
export interface PolicyDocument {
  rules?: {
    group?: string | undefined;
    dataId?: string | undefined;
    approvals?: number | undefined;
    strategy?: string | undefined;
    freeze?: boolean | undefined;
  }[];
  strategies?: Record<string, unknown>;
  freezes?: FreezeWindow[];
  exemptDubbo?: boolean;
}

const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

const isFlatRecord = (value: unknown): boolean =>
  isRecord(value) && Object.values(value).every((it) => typeof it !== "object");

/** Parses a policy, or returns `undefined` if it lacks the shape that the console can display. */
export function parsePolicy(content: string): PolicyDocument | undefined {
  try {
    const policy: unknown = JSON.parse(content);
    if (!isRecord(policy)) return undefined;
    const { rules = [], freezes = [] } = policy;
    return [rules, freezes].every((it) => Array.isArray(it) && it.every(isFlatRecord)) ? policy : undefined;
  } catch {
    return undefined;
  }
}

/** Adds a freeze without approval. In a namespace without a policy, creates one that freezes every config. */
export async function addFreeze(namespace: string, window: FreezeWindow): Promise<void> {
  await requestJson("POST", "/quorate/v1/freezes", { json: { namespace, ...window } });
}

/** Ends the freezes in effect. Returns the ID of the rollout that does so, if the policy requires approval. */
export async function endFreezes(namespace: string, note: string): Promise<number | null> {
  const json = { namespace, note: note.trim() || undefined };
  return (await requestJson("POST", "/quorate/v1/freezes/end", { json })).rollout;
}
