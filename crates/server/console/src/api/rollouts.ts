// Rollout API. A rollout is a change that waits for approvals or a start time, or that reaches clients in steps.

import { signal as createSignal } from "@preact/signals";

import { requestJson } from "./client.ts";
import { type ConfigWrite, toWireChange } from "./configs.ts";
import type { CursorPage } from "./history.ts";
import type { TextDiff } from "./masking.ts";

export type RolloutState =
  "pending" | "running" | "paused" | "completed" | "rolled_back" | "rejected" | "cancelled" | "expired" | "conflicted";
export type RolloutAction = "approve" | "reject" | "pause" | "resume" | "abort" | "revert" | "promote";

export type StepSelector = { count: number } | { percent: number } | { addresses: string[] } | { labels: string };
export type Step = StepSelector & { bakeMs: number; manual: boolean };

export type GateType = "delivery" | "clients" | "prometheus" | "http" | "probe";

export interface GateSpec {
  type: GateType;
  maxLossPercent?: number;
  endpoint?: string;
  query?: string;
  min?: number | null;
  max?: number | null;
  path?: string | null;
  /** The port that a probe uses instead of the instance's. */
  port?: number | null;
}

/** Returns whether a gate sends requests, and so must pass once before the start. */
export const isExternalGate = ({ type }: { type: GateType }): boolean => type !== "delivery" && type !== "clients";

export interface Strategy {
  steps: Step[];
  gates: GateSpec[];
  onUnknown: "pause" | "rollback";
}

export interface GateResult {
  type: GateType;
  verdict: "pass" | "fail" | "unknown";
  /** The reason for the verdict. */
  code: string;
  /** The measurement, in English. */
  message: string;
  endpoint: string | null;
  value: number | null;
  lostAddresses: string[];
  /** The application that the result is about, in English. The message also names it. */
  application?: string | null;
  /** Whether the result needs a person's decision, so that the rollout does not wait for a timeout. */
  hold?: boolean;
}

export interface RolloutCause {
  code: string;
  message: string;
  gate: GateResult | null;
  /** The clients that may keep the keys that a rollback removed. */
  restartAddresses?: string[] | null;
}

export interface RolloutChange {
  group: string;
  dataId: string;
  operation: "create" | "update" | "remove";
  type: string | null;
}

export interface Rollout {
  id: number;
  namespace: string;
  state: RolloutState;
  author: string;
  reason: string;
  created: number;
  updated: number;
  notBefore: number | null;
  notAfter: number;
  revision: number;
  changes: RolloutChange[];
  /** The MCP server or agent, if the AI registry created the rollout. */
  registryName?: string;
  strategyName: string | null;
  strategy: Strategy;
  requiredApprovals: number;
  approvals: { user: string; time: number }[];
  /** 1-based. `null` before the start. */
  step: number | null;
  /** `null` until the step's clients have the content. */
  bakeEnds: number | null;
  /** Why the rollout is paused or has ended. */
  cause: RolloutCause | null;
  /** The reason that a pending rollout has not started. */
  waiting?: { code: string; message: string } | null;
  reverted: { user: string; time: number } | null;
  /** The actions that the current user may take now. */
  actions: RolloutAction[];
}

export interface TimelineEntry {
  time: number;
  event: RolloutState | "approved" | "step" | "resumed" | "reverted" | "reselected" | "measurement";
  user: string;
  step: number | null;
  message: string;
}

/** Counts of client addresses. */
export interface ClientCounts {
  total: number;
  cohort: number;
  updated: number;
}

export interface RolloutDetail extends Rollout {
  timeline: TimelineEntry[];
  /** The leader's latest measurements. */
  gates?: GateResult[] | null;
  clients?: ClientCounts | null;
}

export const isOpen = ({ state }: Rollout): boolean => state === "pending" || state === "running" || state === "paused";

export const awaitsReview = (it: Rollout): boolean =>
  it.state === "pending" && it.approvals.length < it.requiredApprovals;

const PATH = "/quorate/v1/rollouts";

export interface RolloutFilter {
  /** If absent, all namespaces are listed. */
  namespace?: string | undefined;
  group?: string;
  dataId?: string;
  /** Comma-separated states, or `open`. */
  state: string;
  limit?: number;
}

/** Returns a page of rollouts, newest first. */
export async function listRollouts(
  filter: RolloutFilter,
  after: string | undefined,
  signal?: AbortSignal,
): Promise<CursorPage<Rollout>> {
  const found = await requestJson("GET", PATH, { params: { ...filter, after }, signal });
  const { rollouts, next } = found as { rollouts: Rollout[]; next: string | null };
  return { items: rollouts, next };
}

/** Returns all matching rollouts. The server limits how many can be open. */
export async function listAllRollouts(filter: RolloutFilter, signal?: AbortSignal): Promise<Rollout[]> {
  const all: Rollout[] = [];
  let after: string | undefined;
  do {
    const { items, next } = await listRollouts(filter, after, signal);
    all.push(...items);
    after = next ?? undefined;
  } while (after !== undefined);
  return all;
}

export const getRollout = async (id: number, signal?: AbortSignal): Promise<RolloutDetail> =>
  (await requestJson("GET", `${PATH}/${id}`, { signal })) as RolloutDetail;

export interface ChangeDiff extends RolloutChange {
  /** `null` if a version is no longer stored. */
  diff: TextDiff | null;
  /** The metadata fields that change, by their names in a publish. */
  metadata?: { field: string; before: string; after: string }[];
}

/** Returns the changes with their contents. With `reveal`, they are not masked and the server writes audit records. */
export async function getRolloutDiff(id: number, reveal: boolean, signal?: AbortSignal): Promise<ChangeDiff[]> {
  const params = { diff: true, reveal: reveal || undefined };
  return ((await requestJson("GET", `${PATH}/${id}`, { params, signal })) as { changes: ChangeDiff[] }).changes;
}

/** The number of rollouts that this tab has acted on. The server sends the console no events for rollouts. */
export const rolloutActionCount = createSignal(0);

export async function actOnRollout(id: number, action: RolloutAction, reason = "", skipsSteps = false): Promise<void> {
  await requestJson("POST", `${PATH}/${id}/${action}`, {
    json: { reason: reason || undefined, skipSteps: skipsSteps || undefined },
  });
  rolloutActionCount.value += 1;
}

/** The name of a strategy, or steps whose bake times are durations such as `5m`. */
export type StrategyChoice = string | { steps: (StepSelector & { bake: string; manual: boolean })[] };

export interface RolloutRequest {
  writes: ConfigWrite[];
  /** If absent, the policy's required strategy applies, or else there are no steps. */
  strategy: StrategyChoice | undefined;
  notBefore: number | undefined;
  reason: string;
  /** Allows a change to the policy to end a freeze. */
  endFreeze: true | undefined;
}

/** Creates a rollout. Repeating a `requestId` returns the rollout that it created. */
export async function createRollout({ writes, reason, ...same }: RolloutRequest, requestId: string): Promise<Rollout> {
  const json = { ...same, changes: writes.map(toWireChange), reason: reason || undefined, requestId };
  return (await requestJson("POST", PATH, { json })) as Rollout;
}
