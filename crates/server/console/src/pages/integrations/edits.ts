// Applies the edits of a form to the latest endpoint or webhook. Their routes replace the whole record and have no
// precondition, so the record is read again before it is saved.

import { type Endpoint, getEndpoint, getWebhook, type Webhook, type WebhookSettings } from "../../api/integrations.ts";
import { t } from "../../i18n.ts";
import { changedSide } from "../../merge/conflict.ts";

export interface EndpointForm {
  url: string;
  namespaces: string;
  authorization: string | undefined;
  keepAuthorization: boolean;
  headers: Record<string, string>;
  keepHeaders: boolean;
}

export type WebhookForm = WebhookSettings & { secret: string | undefined };

const canKeepAuthorization = (it: Endpoint): boolean => it.hasAuthorization && !it.isSecretUnreadable;
const canKeepHeaders = (it: Endpoint): boolean => it.headerNames.length > 0 && !it.isSecretUnreadable;

/**
 * Returns the latest settings of an endpoint, with the fields in which `form` differs from `opened`.
 *
 * @throws {Error} if one user changed the URL, and the other the headers
 */
export async function rebaseEndpoint(opened: Endpoint, form: EndpointForm): Promise<EndpointForm> {
  const latest = await getEndpoint(opened.name);
  const url = changedSide(opened.url, form.url, latest.url);
  const hasNewHeaders = Object.keys(form.headers).length > 0;
  const isSentElsewhere = url !== form.url && (form.authorization !== undefined || hasNewHeaders);
  // The server drops the stored headers when the URL changes.
  const isMoved = url !== latest.url;
  const hasUnseenHeaders =
    (latest.hasAuthorization && !opened.hasAuthorization) ||
    latest.headerNames.some((it) => !opened.headerNames.includes(it));
  if (isSentElsewhere || (isMoved && hasUnseenHeaders)) throw new Error(t("integrationChanged", { name: opened.name }));
  const keepsAuthorization = changedSide(
    canKeepAuthorization(opened),
    form.keepAuthorization,
    canKeepAuthorization(latest),
  );
  const keepsHeaders = changedSide(canKeepHeaders(opened), form.keepHeaders, canKeepHeaders(latest));
  return {
    ...form,
    url,
    namespaces: changedSide(opened.namespaces, form.namespaces, latest.namespaces),
    keepAuthorization: keepsAuthorization && !isMoved && form.authorization === undefined,
    keepHeaders: keepsHeaders && !isMoved && !hasNewHeaders,
  };
}

/**
 * Returns the latest settings of a webhook, with the fields in which `form` differs from `opened`.
 *
 * @throws {Error} if the form has a secret for a format that another user has replaced
 */
export async function rebaseWebhook(opened: Webhook, form: WebhookForm): Promise<WebhookForm> {
  const latest = await getWebhook(opened.name);
  const pick = <Name extends keyof WebhookSettings>(name: Name) =>
    changedSide<WebhookSettings[Name]>(opened[name], form[name], latest[name]);
  const format = pick("format");
  const isForOtherFormat = form.secret !== undefined && format !== form.format;
  if (isForOtherFormat) throw new Error(t("integrationChanged", { name: opened.name }));
  const hasSameTypes = form.types.toSorted().join() === opened.types.toSorted().join();
  return {
    endpoint: pick("endpoint"),
    format,
    types: hasSameTypes ? latest.types : form.types,
    namespace: pick("namespace"),
    group: pick("group"),
    dataId: pick("dataId"),
    secret: form.secret,
  };
}
