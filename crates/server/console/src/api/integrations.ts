// Integration API: the endpoints that gates and webhooks call, and the webhooks.

import { translateServerText } from "../i18n.ts";
import { requestJson } from "./client.ts";

export interface Endpoint {
  name: string;
  /** Has `***` in place of tokens. Saving it unchanged keeps the stored URL. */
  url: string;
  /** A pattern of the namespaces that may use the endpoint. */
  namespaces: string;
  hasAuthorization: boolean;
  /** The names of the extra headers. */
  headerNames: string[];
  /** Whether a header was encrypted with a cluster secret that the nodes no longer have. */
  isSecretUnreadable: boolean;
}

export const WEBHOOK_FORMATS = ["standard", "slack", "dingtalk", "feishu", "wecom"] as const;
export type WebhookFormat = (typeof WEBHOOK_FORMATS)[number];

/** The event types that a filter can select. A `gap` event is always delivered. */
export const EVENT_TYPES = [
  "config.changed",
  "service.down",
  "service.recovered",
  "policy.emergency",
  "policy.frozen",
  "policy.unfrozen",
  "rollout.pending",
  "rollout.approved",
  "rollout.rejected",
  "rollout.running",
  "rollout.step",
  "rollout.paused",
  "rollout.completed",
  "rollout.rolled_back",
  "rollout.reverted",
  "rollout.cancelled",
  "rollout.expired",
  "rollout.conflicted",
];

export interface WebhookSettings {
  endpoint: string;
  format: WebhookFormat;
  /** Patterns of event types. Empty selects all, or the default types of a chat format. */
  types: string[];
  namespace: string;
  group: string;
  dataId: string;
}

export interface DeliveryCause {
  code: string;
  /** The receiver's HTTP status or error code. */
  response: string | null;
}

export const explainDeliveryError = (error: string, cause: DeliveryCause | null | undefined): string =>
  translateServerText(error, `webhookError_${cause?.code}`, { response: cause?.response ?? "" });

export interface Webhook extends WebhookSettings {
  name: string;
  /** `disabled` follows a 410 response or a permanent chat error, and `suspended` a restore from a backup. */
  state: "active" | "failing" | "disabled" | "suspended";
  lagSeconds: number;
  lastDeliveryTime: number | null;
  lastError: string | null;
  lastErrorCause?: DeliveryCause | null;
  failingSince: number | null;
  isSecretUnreadable: boolean;
}

export interface Integrations {
  endpoints: Endpoint[];
  webhooks: Webhook[];
}

type Kind = keyof Integrations;

const pathOf = (kind: Kind, name: string): string => `/quorate/v1/${kind}/${encodeURIComponent(name)}`;

export async function getIntegrations(signal?: AbortSignal): Promise<Integrations> {
  const list = async <K extends Kind>(kind: K) =>
    ((await requestJson("GET", `/quorate/v1/${kind}`, { signal })) as Integrations)[kind];
  const [endpoints, webhooks] = await Promise.all([list("endpoints"), list("webhooks")]);
  return { endpoints, webhooks };
}

export interface EndpointSettings extends Pick<Endpoint, "url" | "namespaces"> {
  authorization: string | undefined;
  /** Keeps the stored header. The server allows this only if the URL is unchanged. */
  keepAuthorization: boolean;
  headers: Record<string, string>;
  /** Like `keepAuthorization`, for the extra headers. */
  keepHeaders: boolean;
}

export async function saveEndpoint(name: string, json: EndpointSettings): Promise<void> {
  await requestJson("PUT", pathOf("endpoints", name), { json });
}

/** Returns the signing secret if the server has just generated it. */
export const saveWebhook = async (
  name: string,
  json: WebhookSettings & { secret: string | undefined },
): Promise<string | undefined> =>
  ((await requestJson("PUT", pathOf("webhooks", name), { json })) as { secret?: string }).secret;

export async function deleteIntegration(kind: Kind, name: string): Promise<void> {
  await requestJson("DELETE", pathOf(kind, name));
}

const act = (name: string, action: string, json: object = {}): Promise<unknown> =>
  requestJson("POST", `${pathOf("webhooks", name)}/${action}`, { json });

/** Sends a test event. Returns why it was not delivered, or `undefined` if it was. */
export async function testWebhook(name: string): Promise<string | undefined> {
  const { error, cause } = (await act(name, "test")) as { error: string | null; cause?: DeliveryCause | null };
  return error === null ? undefined : explainDeliveryError(error, cause);
}

/** Generates and returns a new signing secret. */
export const rotateWebhookSecret = async (name: string): Promise<string> =>
  ((await act(name, "rotate")) as { secret: string }).secret;

export async function resumeWebhook(name: string): Promise<void> {
  await act(name, "resume");
}

/** Skips the next undelivered event, or all of them. */
export async function skipWebhookEvents(name: string, all: boolean): Promise<void> {
  await act(name, "skip", { all });
}
