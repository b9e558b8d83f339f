// The publish methods of a dialog that the policy allows: direct, rollout or emergency.

import { useState } from "preact/hooks";

import { type ApiError, hasErrorCode, isBlockedWrite, isConflict, isPermissionDenied } from "../../api/client.ts";
import { applyChanges, type ConfigKey, type ConfigWrite } from "../../api/configs.ts";
import { type Plan, refusalError } from "../../api/plan.ts";
import { getPolicy } from "../../api/policy.ts";
import { awaitsReview, createRollout, type Rollout, type Strategy, type StrategyChoice } from "../../api/rollouts.ts";
import { showToast } from "../../components/toast.tsx";
import { configDraftKey, versionOf } from "../../drafts.ts";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { fromLocalInput, isFuture, toLocalInput } from "../../local_time.ts";
import { md5 } from "../../md5.ts";
import { navigate } from "../../router.ts";
import { rolloutHref, rolloutName } from "../rollouts/labels.tsx";
import { DEFAULT_STEPS, parseSteps, type StepInput } from "./custom_steps.tsx";
import { explainField, type InvalidField } from "./invalid_field.ts";
import { isValidReason } from "./note_field.tsx";
import { parseProbe, withProbe } from "./probe_gate.ts";
import { isProtected, loadProtection, type Protection, protectionOf } from "./protection.ts";
import { earlierAttempt, findOwnRevision, findOwnRollout, noteAttempt } from "./retry.ts";
import { type PlanSource, type ServerPlan, useServerPlan } from "./server_plan.ts";

export type PublishMethod = "now" | "scheduled" | "staged" | "emergency";

const ALL_METHODS = ["now", "scheduled", "staged", "emergency"] as const;

/** The capabilities of a dialog. Without `mayRequest`, it cannot create a rollout. */
const OFFERS = {
  /** Always shows the choice. The others show it only for protected configs. */
  all: { methods: ALL_METHODS, mayRequest: true },
  required: { methods: ALL_METHODS, mayRequest: true },
  request: { methods: ["now", "emergency"], mayRequest: true },
  /** Like `request`, for changes that the server stages with the required strategy. */
  requiredSteps: { methods: ["staged", "emergency"], mayRequest: true },
  direct: { methods: ["now", "emergency"], mayRequest: false },
  none: { methods: ["now"], mayRequest: false },
} as const;

/** The server's limit. */
const MAX_STAGED_CONFIGS = 20;
const HOUR_MS = 3_600_000;
const STANDARD = "standard";
/** The value of `strategy` that selects the typed steps. */
export const CUSTOM_STRATEGY = "";

type Strategies = Record<string, Strategy>;

interface PlanOptions extends PlanSource {
  offers?: keyof typeof OFFERS;
  /** Whether the changes can be staged. */
  canStage?: boolean;
  /** The existing configs that are updated. Only they are staged. The default is all, if `canStage` is set. */
  updated?: readonly ConfigKey[];
}

/** The form's state. */
export interface PlanInput {
  method: PublishMethod | undefined;
  /** The start time, as the value of an input. */
  start: string;
  strategy: string;
  steps: StepInput[];
  /** The health path, as typed. */
  probe: string;
  emergencyReason: string;
}

export type Outcome = { revision: number; rollout?: undefined } | { revision?: undefined; rollout: Rollout };

export interface PublishPlan {
  server: ServerPlan;
  /** The errors that the write would get, whichever method is chosen. */
  refusals: ApiError[];
  protection: Protection;
  /** The strategies to choose from. Empty while the policy is unknown. */
  strategies: Strategies;
  /** The methods to show, and why each cannot be used, if so. */
  choices: { method: PublishMethod; deniedReason: string | undefined }[];
  /** The form's state, with defaults filled in. `method` is `undefined` if the write is blocked. */
  input: PlanInput;
  change: (part: Partial<PlanInput>) => void;
  startError: string | undefined;
  probeError: string | undefined;
  /** The field that the server has rejected, until the user edits the form. */
  invalid: InvalidField | undefined;
  /** The configs of a staged change that no client listens to. */
  unheard: ConfigKey[];
  isReady: boolean;
  isRollout: boolean;
  isEmergency: boolean;
  /** The reason for an emergency publish. */
  emergency: string | undefined;
  /** The label of the submit button, unless this is an ordinary write. */
  action: string | undefined;
  /** Returns the outcome of an earlier `submit` of these writes, if it took effect. */
  findOutcome: (writes: ConfigWrite[]) => Promise<Outcome | undefined>;
  submit: (writes: ConfigWrite[], note: string) => Promise<Outcome>;
}

function listChoices(
  keys: readonly ConfigKey[],
  protection: Protection,
  strategies: Strategies,
  options: PlanOptions,
): PublishPlan["choices"] {
  const { offers = "required", canStage = false } = options;
  const hasSteps = offers === "request" && canStage && protection.strategy !== undefined;
  const { methods, mayRequest } = OFFERS[hasSteps ? "requiredSteps" : offers];
  const needsRollout = protection.approvals > 0 || protection.strategy !== undefined;
  const mustStage = canStage && protection.strategy !== undefined && t("methodMustStage");
  const isSpread = keys.some((it) => it.namespace !== keys[0]?.namespace) && t("methodOneNamespace");
  const reasons: Record<PublishMethod, string | false> = {
    now: needsRollout
      ? (!mayRequest && t("methodNeedsRollout")) || isSpread || mustStage
      : protection.freeze !== undefined && t("methodFrozen"),
    scheduled: isSpread || mustStage,
    staged:
      isSpread ||
      (!canStage && t("methodOnlyUpdates")) ||
      ((options.updated ?? keys).length > MAX_STAGED_CONFIGS && t("methodTooMany", { n: MAX_STAGED_CONFIGS })),
    emergency: false,
  };
  const isShown = (method: PublishMethod) =>
    method === "emergency"
      ? isProtected(protection) && protection.canBypass
      : method === "now" || isProtected(protection) || (offers === "all" && Object.keys(strategies).length > 0);
  return methods
    .filter((method) => isShown(method) && (method !== "staged" || canStage || offers === "all"))
    .map((method) => ({ method, deniedReason: reasons[method] || undefined }));
}

/** Returns the next full hour, or the first minute after a freeze. */
const suggestedStart = ({ freeze }: Protection): string =>
  toLocalInput(freeze === undefined ? Math.ceil(Date.now() / HOUR_MS) * HOUR_MS : freeze.until + 59_999);

function checkStart(start: number | undefined, { freeze }: Protection): string | undefined {
  if (start === undefined || !isFuture(start)) return t("startMustBeFuture");
  // The rollout would wait for the freeze, and expire if that takes more than an hour.
  return freeze !== undefined && start < freeze.until ? t("startDuringFreeze") : undefined;
}

function checkProbe({ method, probe, strategy }: PlanInput, protection: Protection): string | undefined {
  if (method !== "staged" || probe.trim() === "") return undefined;
  const isInPolicy = protection.strategy !== undefined || ![STANDARD, CUSTOM_STRATEGY].includes(strategy);
  if (isInPolicy) return t("probeNeedsPolicy", { name: strategy });
  return parseProbe(probe.trim()) === undefined ? t("probeInvalid") : undefined;
}

/** Returns `undefined` while a step is incomplete. A strategy with a health path is sent inline. */
function chooseStrategy({ strategy, steps, probe }: PlanInput, strategies: Strategies): StrategyChoice | undefined {
  const gate = parseProbe(probe.trim());
  if (strategy !== CUSTOM_STRATEGY && gate === undefined) return strategy;
  // The policy can redefine `standard`, whose steps and gates are kept.
  const base = strategy === CUSTOM_STRATEGY ? parseSteps(steps) : strategies[strategy];
  return base && gate ? withProbe(base, gate) : base;
}

const ACTIONS = {
  now: undefined,
  scheduled: "schedulePublish",
  staged: "startRollout",
  emergency: "publishEmergency",
} as const;

/** Returns the updated configs for which every node reports no listeners. */
const findUnheard = ({ changes, silentNodes }: Plan): ConfigKey[] =>
  changes.filter((it) => silentNodes === 0 && it.action === "update" && it.listeners?.total === 0);

/**
 * Returns the refusals that no publish method avoids. A failed precondition is left to the write, because each dialog
 * recovers from that in its own way.
 */
function listRefusals(plan: Plan | undefined, protection: Protection): ApiError[] {
  const objection = plan?.policy && !isProtected(protection) ? [plan.policy.reason] : [];
  return [...(plan?.refusals ?? []), ...objection].map(refusalError).filter((it) => !isFailedPrecondition(it));
}

const isFailedPrecondition = (error: ApiError): boolean => isConflict(error) && error.part > 0;

export function usePublishPlan(keys: readonly ConfigKey[], options: PlanOptions = {}): PublishPlan {
  const [typed, setTyped] = useState<Partial<PlanInput>>({});
  const server = useServerPlan(options, typed.method === "emergency");
  const unplanned = useQuery(
    async (signal) => (options.writes ? undefined : loadProtection(keys, signal)),
    [keys.map(configDraftKey).join(" ")],
  );
  const [rejected, setRejected] = useState<InvalidField & { typed: Partial<PlanInput> }>();
  const invalid = rejected?.typed === typed ? rejected : undefined;
  const errorAt = (path: RegExp) => (invalid && path.test(invalid.field) ? explainField(invalid) : undefined);
  const [nonce] = useState(() => crypto.getRandomValues(new Uint32Array(4)).join("-"));
  const protection = unplanned.data ?? protectionOf(server.shown);
  const refusals = listRefusals(server.shown, protection);
  const namespace = options.offers === "all" || isProtected(protection) ? keys[0]?.namespace : undefined;
  const policy = useQuery(
    async (signal) => (namespace === undefined ? undefined : getPolicy(namespace, signal)),
    [namespace],
  );
  const strategies = policy.data?.strategies ?? {};
  const choices = protection.lockedBy === undefined ? listChoices(keys, protection, strategies, options) : [];
  const allowed = choices.filter((it) => it.deniedReason === undefined).map((it) => it.method);
  // If the user's choice is no longer allowed, never fall back to another one: it could publish to all clients.
  const method = allowed.find((it) => (typed.method === undefined ? it !== "emergency" : it === typed.method));
  const input: PlanInput = {
    steps: DEFAULT_STEPS,
    probe: "",
    emergencyReason: "",
    start: method === "scheduled" ? suggestedStart(protection) : "",
    ...typed,
    method,
    strategy: protection.strategy ?? typed.strategy ?? STANDARD,
  };
  const isTimed = method === "scheduled" || (method === "staged" && input.start !== "");
  const notBefore = isTimed ? fromLocalInput(input.start) : undefined;
  const startError = isTimed ? (checkStart(notBefore, protection) ?? errorAt(/^notBefore/)) : undefined;
  const probeError = checkProbe(input, protection) ?? errorAt(/^strategy\.gates/);
  const strategy = method === "staged" ? chooseStrategy(input, strategies) : undefined;
  const isEmergency = method === "emergency";
  const emergency = isEmergency ? input.emergencyReason.trim() : undefined;
  const isRollout = method !== undefined && !isEmergency && (method !== "now" || isProtected(protection));
  const label = isRollout && protection.approvals > 0 ? "requestApproval" : method && ACTIONS[method];

  const identify = (writes: ConfigWrite[]) => [
    writes.map(({ key, desired }) => [configDraftKey(key), desired && { ...versionOf(desired), others: undefined }]),
    server.shown?.expected,
    isRollout && [strategy, notBefore],
  ];
  const findOutcome = async (writes: ConfigWrite[]): Promise<Outcome | undefined> => {
    const requestId = earlierAttempt(identify(writes));
    if (requestId === undefined) return undefined;
    // A user who may not read the result learns it from the repeated request.
    const find = isRollout
      ? findOwnRollout(writes, requestId).then((rollout) => rollout && { rollout })
      : findOwnRevision(writes, server.shown).then((revision) => (revision === undefined ? undefined : { revision }));
    return await find.catch((error: unknown) => (isPermissionDenied(error) ? undefined : Promise.reject(error)));
  };
  const send = async (writes: ConfigWrite[], note: string): Promise<Outcome> => {
    const earlier = await findOutcome(writes);
    if (earlier !== undefined) return earlier;
    const { endFreeze } = options;
    const expected = await server.confirm(writes);
    const request = { writes, strategy, notBefore, reason: note, endFreeze };
    // The server recognizes this ID even if the first request is still in flight.
    const requestId = md5(nonce + JSON.stringify(request));
    noteAttempt(identify(writes), requestId);
    if (isRollout) return { rollout: await createRollout({ ...request, expected }, requestId) };
    return { revision: await applyChanges(writes, { note, emergency, endFreeze, expected }) };
  };
  return {
    server,
    refusals,
    protection,
    strategies,
    choices,
    input,
    // The start time's default depends on the method.
    change: (part) =>
      setTyped(({ start, ...rest }) => ({ ...rest, ...(!part.method && start !== undefined && { start }), ...part })),
    startError,
    probeError,
    invalid,
    unheard: server.shown ? findUnheard(server.shown) : [],
    isReady:
      method !== undefined &&
      server.isReady &&
      refusals.length === 0 &&
      startError === undefined &&
      probeError === undefined &&
      (method !== "staged" || strategy !== undefined) &&
      (emergency === undefined || isValidReason(emergency)),
    isRollout,
    isEmergency,
    emergency,
    action: label && t(label),
    findOutcome,
    submit: (writes, note) =>
      send(writes, note).catch((error: unknown) => {
        if (hasErrorCode(error, "invalid_request")) {
          const { field = "" } = error.details;
          if (field.endsWith(".endpoint")) throw new Error(t("strategyEndpointUnusable"), { cause: error });
          if (/^(notBefore|strategy\.(steps\[|gates))/.test(field)) {
            setRejected({ field, message: error.message, typed });
            throw new Error(t("correctMarkedField"), { cause: error });
          }
        }
        if (isBlockedWrite(error)) policy.refetch();
        if (isBlockedWrite(error) || isConflict(error)) server.refetch();
        // A conflict that names no change is not a failed precondition, so the dialog must show its reason.
        const isOtherConflict = isRollout && hasErrorCode(error, "conflict") && error.part === 0;
        throw isOtherConflict ? new Error(error.message, { cause: error }) : error;
      }),
  };
}

/** Opens the page of a rollout that the user has just created. */
export function openRollout(rollout: Rollout): void {
  navigate(rolloutHref(rollout));
  showToast(t(awaitsReview(rollout) ? "approvalRequested" : "rolloutCreated", { name: rolloutName(rollout.id) }));
}
