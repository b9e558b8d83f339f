// The dialogs that create, change and delete endpoints and webhooks.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { hasErrorCode } from "../../api/client.ts";
import {
  deleteIntegration,
  type Endpoint,
  EVENT_TYPES,
  type Integrations,
  rotateWebhookSecret,
  saveEndpoint,
  saveWebhook,
  skipWebhookEvents,
  type Webhook,
  WEBHOOK_FORMATS,
  type WebhookFormat,
} from "../../api/integrations.ts";
import { Checkbox, CheckboxGroup } from "../../components/checkbox.tsx";
import { ConfirmDialog, FormDialog } from "../../components/dialog.tsx";
import type { Fact } from "../../components/facts.tsx";
import { Field, SelectField, TextAreaField } from "../../components/field.tsx";
import { cachedNamespaces, namespaceIdHint } from "../../components/namespace.tsx";
import { showToast } from "../../components/toast.tsx";
import { type FieldFinder, useRejection } from "../../hooks/rejection.ts";
import { t } from "../../i18n.ts";
import { me } from "../../permissions.ts";
import { useSecretFlow } from "../access/secret.tsx";
import { rebaseEndpoint, rebaseWebhook } from "./edits.ts";

/** The server's rule for names. */
const NAME = /^[A-Za-z0-9][\w.-]{0,63}$/;

/** Saving under a name that is taken would replace that item. */
function nameError(name: string, existing: { name: string }[]): string | undefined {
  if (existing.some((it) => it.name === name)) return t("integrationNameTaken");
  return name === "" || NAME.test(name) ? undefined : t("integrationNameInvalid");
}

/** Returns why a pattern would match nothing. The stored pattern is accepted. */
function patternError(pattern: string, stored: string | undefined): string | undefined {
  return pattern === stored || /^[^\s,，]{0,512}$/.test(pattern) ? undefined : t("onePatternRule");
}

/** Like `patternError`, and also recognizes a namespace's display name, or its ID in the wrong case. */
function namespaceError(pattern: string, stored: string | undefined): string | undefined {
  const isKnown =
    Object.hasOwn(me.value?.namespaces ?? {}, pattern) || cachedNamespaces.value.some((it) => it.id === pattern);
  if (pattern === stored || isKnown) return undefined;
  return namespaceIdHint(pattern) ?? (/^[\p{L}\p{N}_.:*-]{0,512}$/u.test(pattern) ? undefined : t("onePatternRule"));
}

const findNamedField: FieldFinder = (error) =>
  hasErrorCode(error, "invalid_request") ? { field: error.details["field"] ?? "", message: error.message } : undefined;

const nameFacts = (item: { name: string } | undefined): Fact[] =>
  item ? [{ label: t("name"), value: item.name, isCode: true }] : [];

/** Parses `Name: value` lines. Returns `undefined` if one is malformed or repeats a name. */
function parseHeaders(text: string): Record<string, string> | undefined {
  const headers = new Map<string, string>();
  for (const line of text.split("\n").filter((it) => it.trim() !== "")) {
    const [, name, value] = /^([^\s:]+)\s*:\s*(.+)$/.exec(line.trim()) ?? [];
    if (name === undefined || value === undefined || headers.has(name.toLowerCase())) return undefined;
    headers.set(name.toLowerCase(), value);
  }
  return Object.fromEntries(headers);
}

interface EditProps<T> {
  /** Absent when creating. */
  item?: T | undefined;
  all: Integrations;
  onClose: () => void;
}

export function EndpointDialog({ item, onClose, ...props }: EditProps<Endpoint>): JSX.Element {
  const [existing] = useState(props.all.endpoints);
  const [name, setName] = useState(item?.name ?? "");
  const [url, setUrl] = useState(item?.url ?? "");
  const [namespaces, setNamespaces] = useState(item?.namespaces ?? "");
  const [authorization, setAuthorization] = useState("");
  const [wantsStored, setWantsStored] = useState(true);
  const [headerLines, setHeaderLines] = useState("");
  const [wantsStoredHeaders, setWantsStoredHeaders] = useState(true);
  const isReusable = item !== undefined && !item.isSecretUnreadable && url.trim() === item.url;
  const canKeep = isReusable && item.hasAuthorization;
  const keepAuthorization = canKeep && wantsStored;
  const names = item?.headerNames.join(", ") ?? "";
  const canKeepHeaders = isReusable && names !== "";
  const keepHeaders = canKeepHeaders && wantsStoredHeaders;
  const headers = keepHeaders ? {} : parseHeaders(headerLines);
  const error = item ? undefined : nameError(name, existing);
  const namespacesError = namespaceError(namespaces.trim(), item?.namespaces);
  const { errorOf, explain } = useRejection({ url, authorization, headers: headerLines }, findNamedField);
  const save = async () => {
    const header = keepAuthorization ? undefined : authorization.trim() || undefined;
    const form = {
      url: url.trim(),
      namespaces: namespaces.trim(),
      authorization: header,
      keepAuthorization,
      headers: headers ?? {},
      keepHeaders,
    };
    await saveEndpoint(name, item ? await rebaseEndpoint(item, form) : form).catch(explain);
    showToast(t("integrationSaved", { name }));
  };
  return (
    <FormDialog
      title={t(item ? "endpointEdit" : "endpointAdd")}
      action={t("save")}
      facts={nameFacts(item)}
      missing={[name === "" && t("name"), url.trim() === "" && "URL", namespaces.trim() === "" && t("namespaces")]}
      isReady={error === undefined && namespacesError === undefined && headers !== undefined}
      onDone={save}
      onClose={onClose}
    >
      {!item && <Field label={t("name")} value={name} error={error} onInput={setName} isRequired isFirst />}
      <Field
        label="URL"
        value={url}
        placeholder="https://prometheus.example.com"
        hint={item?.url.includes("***") ? t("endpointUrlMasked") : undefined}
        error={errorOf("url")}
        onInput={setUrl}
        isRequired
      />
      <Field
        label={t("namespaces")}
        value={namespaces}
        placeholder="prod-*"
        hint={t("endpointNamespacesHint")}
        error={namespacesError}
        onInput={setNamespaces}
        isRequired
      />
      {canKeep && <Checkbox label={t("endpointKeepHeader")} isChecked={wantsStored} onChange={setWantsStored} />}
      {!keepAuthorization && (
        <Field
          label={t("endpointHeader")}
          type="password"
          autocomplete="new-password"
          value={authorization}
          hint={t(item?.hasAuthorization ? "endpointHeaderReplaced" : "endpointHeaderHint")}
          error={errorOf("authorization")}
          onInput={setAuthorization}
        />
      )}
      {canKeepHeaders && (
        <Checkbox
          label={t("endpointKeepExtraHeaders", { names })}
          isChecked={wantsStoredHeaders}
          onChange={setWantsStoredHeaders}
        />
      )}
      {!keepHeaders && (
        <TextAreaField
          label={t("endpointExtraHeaders")}
          value={headerLines}
          placeholder="X-Scope-OrgID: prod"
          rows={2}
          hint={t(names === "" ? "endpointExtraHeadersHint" : "endpointExtraHeadersReplaced")}
          error={headers === undefined ? t("endpointExtraHeadersInvalid") : errorOf("headers")}
          onInput={setHeaderLines}
        />
      )}
    </FormDialog>
  );
}

const secretOf = (name: string, secret: string) => ({
  title: t("webhookSecretTitle", { name }),
  usage: t("webhookSecretUsage"),
  secret,
});

const KEY_FIELDS = ["namespace", "group", "dataId"] as const;

export function WebhookDialog({ item, all, onClose }: EditProps<Webhook>): JSX.Element {
  const [existing] = useState(all.webhooks);
  const [name, setName] = useState(item?.name ?? "");
  const [endpoint, setEndpoint] = useState(item?.endpoint ?? all.endpoints[0]?.name ?? "");
  const [format, setFormat] = useState<WebhookFormat>(item?.format ?? "standard");
  const [botSecret, setBotSecret] = useState("");
  const hasBotSecret = format === "dingtalk" || format === "feishu";
  const [types, setTypes] = useState(item?.types ?? []);
  const [keys, setKeys] = useState({
    namespace: item?.namespace ?? "*",
    group: item?.group ?? "*",
    dataId: item?.dataId ?? "*",
  });
  const { secretDialog, showSecret, closeForm } = useSecretFlow(onClose);
  const error = item ? undefined : nameError(name, existing);
  const keyErrors = {
    namespace: namespaceError(keys.namespace, item?.namespace),
    group: patternError(keys.group, item?.group),
    dataId: patternError(keys.dataId, item?.dataId),
  };
  const { errorOf, explain } = useRejection({ secret: botSecret, namespace: [endpoint, keys.namespace] }, findNamedField);
  const save = async () => {
    const form = { endpoint, format, types, ...keys, secret: (hasBotSecret && botSecret.trim()) || undefined };
    const secret = await saveWebhook(name, item ? await rebaseWebhook(item, form) : form).catch(explain);
    if (secret) showSecret(secretOf(name, secret));
    else showToast(t("integrationSaved", { name }));
  };
  return (
    secretDialog ?? (
      <FormDialog
        title={t(item ? "webhookEdit" : "webhookAdd")}
        action={t("save")}
        facts={nameFacts(item)}
        size="medium"
        missing={[name === "" && t("name"), ...KEY_FIELDS.map((it) => keys[it] === "" && t(it))]}
        isReady={[error, ...Object.values(keyErrors)].every((it) => it === undefined)}
        onDone={save}
        onClose={closeForm}
      >
        {!item && <Field label={t("name")} value={name} error={error} onInput={setName} isRequired isFirst />}
        <SelectField
          label={t("endpoint")}
          value={endpoint}
          values={all.endpoints.map((it) => it.name)}
          onChange={setEndpoint}
        />
        <SelectField
          label={t("webhookFormat")}
          value={format}
          values={WEBHOOK_FORMATS}
          named={(it) => t(`webhookFormat_${it as WebhookFormat}`)}
          onChange={(it) => setFormat(it as WebhookFormat)}
        />
        {hasBotSecret && (
          <Field
            label={t("webhookBotSecret")}
            type="password"
            autocomplete="new-password"
            value={botSecret}
            hint={t(item?.format === format ? "webhookBotSecretKept" : "webhookBotSecretHint")}
            error={errorOf("secret")}
            onInput={setBotSecret}
          />
        )}
        <div class="event-types">
          <CheckboxGroup
            label={t("webhookEvents")}
            // The CLI can also store patterns, such as `rollout.*`.
            values={[...new Set([...EVENT_TYPES, ...(item?.types ?? [])])]}
            selected={types}
            hint={t(format === "standard" ? "webhookEventsHint" : "webhookChatEventsHint")}
            onChange={setTypes}
          />
        </div>
        <div class="field-row">
          {KEY_FIELDS.map((field) => (
            <Field
              key={field}
              label={t(field)}
              value={keys[field]}
              hint={t(field === "dataId" ? "webhookDataIdHint" : "resourceWildcardHint")}
              error={keyErrors[field] ?? (field === "namespace" ? errorOf(field) : undefined)}
              isRequired
              onInput={(text) => setKeys({ ...keys, [field]: text.trim() })}
            />
          ))}
        </div>
      </FormDialog>
    )
  );
}

interface ConfirmProps {
  item: { name: string };
  onClose: () => void;
}

export function RotateSecretDialog({ item, onClose }: ConfirmProps): JSX.Element {
  const { secretDialog, showSecret, closeForm } = useSecretFlow(onClose);
  const rotate = async () => showSecret(secretOf(item.name, await rotateWebhookSecret(item.name)));
  return (
    secretDialog ?? (
      <ConfirmDialog
        title={t("webhookRotate")}
        action={t("webhookRotate")}
        facts={nameFacts(item)}
        onDone={rotate}
        onClose={closeForm}
      >
        <p>{t("webhookRotateText")}</p>
      </ConfirmDialog>
    )
  );
}

export function SkipDialog({ item, onClose }: ConfirmProps): JSX.Element {
  const [isAll, setAll] = useState(false);
  const action = t(isAll ? "webhookSkipAll" : "webhookSkip");
  return (
    <ConfirmDialog
      title={t("webhookSkip")}
      action={action}
      facts={nameFacts(item)}
      isDangerous
      onDone={() => skipWebhookEvents(item.name, isAll)}
      onClose={onClose}
    >
      <p>{t("webhookSkipText")}</p>
      <Checkbox label={t("webhookSkipAll")} isChecked={isAll} onChange={setAll} />
    </ConfirmDialog>
  );
}

export function DeleteDialog({ kind, item, onClose }: ConfirmProps & { kind: keyof Integrations }): JSX.Element {
  const remove = async () => {
    await deleteIntegration(kind, item.name);
    showToast(t("integrationDeleted", item));
  };
  return (
    <ConfirmDialog
      title={t(`deleteTitle_${kind}`, item)}
      action={t("remove")}
      facts={nameFacts(item)}
      isDangerous
      onDone={remove}
      onClose={onClose}
    >
      <p>{t(`deleteText_${kind}`)}</p>
    </ConfirmDialog>
  );
}
