// Plan API: everything that a change would do, and every reason why it would fail.

import { publishError } from "../config_fields.ts";
import { t } from "../i18n.ts";
import { ApiError, requestJson } from "./client.ts";
import { type ConfigKey, type ConfigWrite, toWireChange } from "./configs.ts";
import { type ErrorCode, translateError } from "./error_codes.ts";
import { deniedMessage } from "./forbidden.ts";
import type { ResponseOf, Schemas } from "./schema.ts";

const PATH = "/quorate/v1/changes";

type ChangesResult = ResponseOf<"POST", typeof PATH>;
type WirePlan = Schemas["Plan"];

export type PlannedConfig = WirePlan["changes"][number] & ConfigKey;
export type Finding = PlannedConfig["findings"][number];
export type Refusal = WirePlan["refusals"][number];
export type Plan = Omit<WirePlan, "changes"> &
  Pick<ChangesResult, "warnings" | "revertedRollout"> & { changes: PlannedConfig[] };

/** @throws {Error} if the node is too old to plan */
export function toPlan({ plan, warnings, revertedRollout }: Partial<ChangesResult>): Plan {
  if (!plan) throw new Error(t("errorUnknownRoute", { route: `${PATH}?plan=true` }));
  return {
    ...plan,
    ...(warnings && { warnings }),
    ...(revertedRollout && { revertedRollout }),
    // `policy` describes the others, and the ways around them.
    refusals: plan.refusals.filter((it) => !it.isPolicy),
    changes: plan.changes.map((it) => Object.assign(it, { id: it.dataId })),
  };
}

interface PlanOptions {
  /** The default is `none`, because most dialogs have both versions. */
  diffs?: "all" | "existing" | "none" | undefined;
  /** Allows a change to the policy to end a freeze. */
  endFreeze?: true | undefined;
}

/** @throws {Error} if a field is invalid. The server would respond without a plan, and in Nacos's words. */
function checkFields(writes: ConfigWrite[], rejection?: unknown): void {
  for (const [at, { key, desired }] of writes.entries()) {
    const isRejected = rejection instanceof ApiError && rejection.part === at + 1;
    const reason = desired && publishError(key, desired, isRejected && rejection);
    if (reason) throw new Error((writes.length > 1 ? `${key.id}: ` : "") + reason, { cause: rejection });
  }
}

/** Returns the plan of the writes, also if they would fail. */
export async function planChanges(writes: ConfigWrite[], options: PlanOptions, signal?: AbortSignal): Promise<Plan> {
  const { diffs = "none", endFreeze } = options;
  const json = { changes: writes.map(toWireChange), endFreeze, dryRun: true };
  checkFields(writes);
  try {
    return toPlan(await requestJson("POST", PATH, { params: { plan: true, diffs }, json, signal }));
  } catch (error) {
    checkFields(writes, error);
    throw error;
  }
}

/** Returns the error that the real request would throw. */
export function refusalError({ status, message, change, details, ...refusal }: Refusal): ApiError {
  const code = refusal.code as ErrorCode;
  const text =
    code === "permission_denied"
      ? deniedMessage(details, { method: "POST", path: PATH, params: {}, json: undefined })
      : translateError(code, details, message);
  return new ApiError(status, 0, text, change ?? 0, code, details);
}
