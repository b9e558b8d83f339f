// Policy API: a namespace's requirements for config changes, and its freezes.

import { requestJson } from "./client.ts";
import { type ConfigKey, keyParams, RULES_GROUP } from "./configs.ts";
import type { Strategy } from "./rollouts.ts";

export interface Freeze {
  reason: string;
  until: number;
}

export interface KeyPolicy {
  approvals: number;
  /** The name of the required strategy. */
  strategy: string | null;
  /** The freeze in effect on this config. */
  freeze: Freeze | null;
  canBypass: boolean;
}

export interface PolicyStatus {
  exists: boolean;
  /** Why the stored policy is invalid, which blocks all other writes in the namespace. */
  error: string | null;
  freeze: Freeze | null;
  /** The policy's strategies and the built-in one. */
  strategies: Record<string, Strategy>;
  /** The number of approvals that a change of the policy needs. */
  policyApprovals: number;
  /** Present if a config was named. */
  key?: KeyPolicy | null;
  /** The rules and freezes that concern the user. Absent on older nodes. */
  applicable?: PolicyDocument | null;
}

export const policyKey = (namespace: string): ConfigKey => ({ namespace, group: RULES_GROUP, id: "policy.json" });

export const isPolicyKey = ({ group, id }: ConfigKey): boolean => group === RULES_GROUP && id === "policy.json";

export async function getPolicy(target: string | ConfigKey, signal?: AbortSignal): Promise<PolicyStatus> {
  const params = typeof target === "string" ? { namespace: target } : keyParams(target);
  return (await requestJson("GET", "/quorate/v1/policy", { params, signal })) as PolicyStatus;
}

export interface PolicyCheck {
  /** `field` is empty for a JSON syntax error. */
  error: { field: string; message: string; line: number | null; column: number | null } | null;
  /** The number of approvals that publishing this content needs. */
  approvals: number;
  warnings: string[];
  /** Present if publishing this content would end a freeze. */
  endsFreeze?: true;
}

export const checkPolicy = async (namespace: string, content: string, signal?: AbortSignal): Promise<PolicyCheck> =>
  (await requestJson("POST", "/quorate/v1/policy/check", { json: { namespace, content }, signal })) as PolicyCheck;

/** A freeze in the policy's JSON: RFC 3339 times, or a weekly window such as `Fri 18:00-Mon 08:00`. */
export interface FreezeWindow {
  from?: string | undefined;
  until?: string | undefined;
  weekly?: string | undefined;
  utcOffset?: string | undefined;
  reason?: string | undefined;
}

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
