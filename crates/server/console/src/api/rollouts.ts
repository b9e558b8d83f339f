// Rollout API. A rollout is a change that waits for approvals or a start time, or that reaches clients in steps.

import { signal as createSignal } from "@preact/signals";

import { requestJson } from "./client.ts";
import { type ConfigWrite, toWireChange } from "./configs.ts";
import type { CursorPage } from "./history.ts";
import type { Schemas } from "./schema.ts";

export type RolloutState = Rollout["state"];
export type RolloutAction = Rollout["actions"][number];
export type StepSelector = Pick<Step, "count" | "percent" | "addresses" | "labels">;
export type Step = Strategy["steps"][number];
export type GateType = GateResult["type"];
export type GateSpec = Omit<Schemas["RolloutGate"], "type"> & { type: GateType };

/** Returns whether a gate sends requests, and so must pass once before the start. */
export const isExternalGate = ({ type }: { type: GateType }): boolean => type !== "delivery" && type !== "clients";

export type Strategy = Schemas["Strategy"];
export type GateResult = Schemas["GateResult"];
export type RolloutCause = Schemas["RolloutCause"];
export type RolloutChange = Rollout["changes"][number];
export type Rollout = Schemas["Rollout"];
export type TimelineEntry = Rollout["timeline"][number];

/** Counts of client addresses. */
export type ClientCounts = NonNullable<Rollout["clients"]>;

export const isOpen = ({ state }: Rollout): boolean => state === "pending" || state === "running" || state === "paused";

export type RolloutWait = NonNullable<Rollout["waiting"]>;

/** Returns the reason a pending rollout would end in a conflict instead of starting. */
export const obstacleOf = (it: Rollout): RolloutWait["obstacle"] => it.waiting?.obstacle;

export const awaitsReview = (it: Rollout): boolean =>
  it.state === "pending" && it.approvals.length < it.requiredApprovals && !obstacleOf(it);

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
  const { rollouts, next } = await requestJson("GET", PATH, { params: { ...filter, after }, signal });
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

export const getRollout = (id: number, signal?: AbortSignal): Promise<Rollout> =>
  requestJson("GET", `${PATH}/{id}`, { path: { id }, signal });

/** Returns the changes with their contents. With `reveal`, they are not masked and the server writes audit records. */
export async function getRolloutDiff(id: number, reveal: boolean, signal?: AbortSignal): Promise<RolloutChange[]> {
  const params = { diff: true, reveal: reveal || undefined };
  return (await requestJson("GET", `${PATH}/{id}`, { path: { id }, params, signal })).changes;
}

/** The number of rollouts that this tab has acted on. The server sends the console no events for rollouts. */
export const rolloutActionCount = createSignal(0);

export interface ActionOptions {
  reason?: string;
  skipsSteps?: boolean;
  keepsGrayWithdrawn?: boolean;
}

export async function actOnRollout(
  id: number,
  action: RolloutAction,
  { reason, skipsSteps, keepsGrayWithdrawn }: ActionOptions = {},
): Promise<Rollout> {
  const rollout = await requestJson("POST", `${PATH}/{id}/${action}`, {
    path: { id },
    json: {
      reason: reason || undefined,
      skipSteps: skipsSteps || undefined,
      keepGrayWithdrawn: keepsGrayWithdrawn || undefined,
    },
  });
  rolloutActionCount.value += 1;
  return rollout;
}

/** Steps whose bake times are durations such as `5m`. */
export interface TypedStrategy {
  steps: (StepSelector & { bake: string; manual: boolean })[];
  gates?: Strategy["gates"];
}

export type InlineStrategy = Strategy | TypedStrategy;

/** A strategy, or its name. */
export type StrategyChoice = string | InlineStrategy;

export interface RolloutRequest {
  writes: ConfigWrite[];
  /** If absent, the policy's required strategy applies, or else there are no steps. */
  strategy: StrategyChoice | undefined;
  notBefore: number | undefined;
  reason: string;
  /** Allows a change to the policy to end a freeze. */
  endFreeze: true | undefined;
  /** The versions that the plan saw. */
  expected: Schemas["Plan"]["expected"];
}

/** Creates a rollout. Repeating a `requestId` returns the rollout that it created. */
export async function createRollout({ writes, reason, ...same }: RolloutRequest, requestId: string): Promise<Rollout> {
  const json = { ...same, changes: writes.map(toWireChange), reason: reason || undefined, requestId };
  return await requestJson("POST", PATH, { json });
}
