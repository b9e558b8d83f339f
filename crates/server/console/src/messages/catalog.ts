// All messages in both languages. A missing translation is a type error. `{name}` is a placeholder.

import { ACCESS } from "./access.ts";
import { AI_REGISTRY } from "./ai_registry.ts";
import { CLIENTS } from "./clients.ts";
import { CLUSTER } from "./cluster.ts";
import { COMMON } from "./common.ts";
import { CONFIGS } from "./configs.ts";
import { DIAGNOSTICS } from "./diagnostics.ts";
import { ERRORS } from "./errors.ts";
import { INTEGRATIONS } from "./integrations.ts";
import { LOGIN } from "./login.ts";
import { MCP } from "./mcp.ts";
import { OPERATIONS } from "./operations.ts";
import { OVERVIEW } from "./overview.ts";
import { POLICIES } from "./policies.ts";
import { PROBLEMS } from "./problems.ts";
import { PROMOTION } from "./promotion.ts";
import { PROTECTION } from "./protection.ts";
import { PUBLISHING } from "./publishing.ts";
import { REACH } from "./reach.ts";
import { ROLLOUTS } from "./rollouts.ts";
import { SERVICE_HEALTH } from "./service_health.ts";
import { SERVICE_EVENTS } from "./service_events.ts";
import { SERVICES } from "./services.ts";
import { USAGE } from "./usage.ts";

const MESSAGES = {
  ...ACCESS,
  ...AI_REGISTRY,
  ...CLIENTS,
  ...CLUSTER,
  ...COMMON,
  ...CONFIGS,
  ...DIAGNOSTICS,
  ...ERRORS,
  ...INTEGRATIONS,
  ...LOGIN,
  ...MCP,
  ...OPERATIONS,
  ...OVERVIEW,
  ...POLICIES,
  ...PROBLEMS,
  ...PROMOTION,
  ...PROTECTION,
  ...PUBLISHING,
  ...REACH,
  ...ROLLOUTS,
  ...SERVICE_HEALTH,
  ...SERVICE_EVENTS,
  ...SERVICES,
  ...USAGE,
} as const satisfies Record<string, readonly [en: string, zh: string]>;

export type MessageKey = keyof typeof MESSAGES;

/** The placeholder names in a message. */
type Placeholders<T extends string> = T extends `${string}{${infer Name}}${infer Rest}`
  ? Name | Placeholders<Rest>
  : never;
type IfSame<A, B, T> = [A] extends [B] ? ([B] extends [A] ? T : never) : never;

/** Resolves to `never` unless both translations have the same placeholders. */
type Complete<T extends readonly [string, string]> = IfSame<
  Placeholders<T[0]>,
  Placeholders<T[1]>,
  readonly [string, string]
>;
const CHECKED_MESSAGES: { [W in MessageKey]: Complete<(typeof MESSAGES)[W]> } = MESSAGES;

export type Translations = Record<MessageKey, string>;

/** Returns the English (0) or Chinese (1) text of every message. */
export const translations = (column: 0 | 1): Translations =>
  Object.fromEntries(Object.entries(CHECKED_MESSAGES).map(([key, texts]) => [key, texts[column]])) as Translations;
