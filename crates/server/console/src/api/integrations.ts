// Integration API: the endpoints that gates and webhooks call, and the webhooks.

import { translateServerText } from "../i18n.ts";
import { requestJson } from "./client.ts";
import type { Exact, Sent } from "./exact.ts";
import type { Schemas } from "./schema.ts";

export type Endpoint = Schemas["Endpoint"];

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
  "rollout.stalled",
  "rollout.running",
  "rollout.step",
  "rollout.paused",
  "rollout.completed",
  "rollout.rolled_back",
  "rollout.unrecovered",
  "rollout.recovered",
  "rollout.reverted",
  "rollout.cancelled",
  "rollout.expired",
  "rollout.conflicted",
];

export type WebhookSettings = Pick<Webhook, "endpoint" | "format" | "types" | "namespace" | "group" | "dataId">;
export type DeliveryCause = Schemas["DeliveryCause"];

export const explainDeliveryError = (error: string, cause: DeliveryCause | null | undefined): string =>
  translateServerText(error, `webhookError_${cause?.code}`, { response: cause?.response ?? "" });

export type Webhook = Schemas["Webhook"];

export interface Integrations {
  endpoints: Endpoint[];
  webhooks: Webhook[];
}

type Kind = keyof Integrations;

const WEBHOOK = "/quorate/v1/webhooks/{name}";

export async function getIntegrations(signal?: AbortSignal): Promise<Integrations> {
  const [{ endpoints }, { webhooks }] = await Promise.all([
    requestJson("GET", "/quorate/v1/endpoints", { signal }),
    requestJson("GET", "/quorate/v1/webhooks", { signal }),
  ]);
  return { endpoints, webhooks };
}

export const getEndpoint = (name: string): Promise<Endpoint> =>
  requestJson("GET", "/quorate/v1/endpoints/{name}", { path: { name } });

export const getWebhook = (name: string): Promise<Webhook> => requestJson("GET", WEBHOOK, { path: { name } });

export type EndpointSettings = Sent<Schemas["EndpointDefinition"]>;

export async function saveEndpoint<Settings extends EndpointSettings>(
  name: string,
  settings: Exact<Settings, EndpointSettings>,
): Promise<void> {
  const json: EndpointSettings = settings;
  await requestJson("PUT", "/quorate/v1/endpoints/{name}", { path: { name }, json });
}

/** Returns the signing secret if the server has just generated it. */
export const saveWebhook = async (
  name: string,
  json: WebhookSettings & { secret: string | undefined },
): Promise<string | undefined> => (await requestJson("PUT", WEBHOOK, { path: { name }, json })).secret;

export async function deleteIntegration(kind: Kind, name: string): Promise<void> {
  await requestJson("DELETE", `/quorate/v1/${kind}/{name}`, { path: { name } });
}

/** Sends a test event. Returns why it was not delivered, or `undefined` if it was. */
export async function testWebhook(name: string): Promise<string | undefined> {
  const { error, cause } = await requestJson("POST", `${WEBHOOK}/test`, { path: { name }, json: {} });
  return error === null ? undefined : explainDeliveryError(error, cause);
}

/** Generates and returns a new signing secret. */
export async function rotateWebhookSecret(name: string): Promise<string> {
  const { secret } = await requestJson("POST", `${WEBHOOK}/rotate`, { path: { name }, json: {} });
  if (secret === undefined) throw new TypeError("the response to a rotation has no secret");
  return secret;
}

export async function resumeWebhook(name: string): Promise<void> {
  await requestJson("POST", `${WEBHOOK}/resume`, { path: { name }, json: {} });
}

/** Skips the next undelivered event, or all of them. */
export async function skipWebhookEvents(name: string, all: boolean): Promise<void> {
  await requestJson("POST", `${WEBHOOK}/skip`, { path: { name }, json: { all } });
}
