// Selects the clients of a gray release: by typed or picked IP addresses, by tag or by labels.

import type { JSX } from "preact";

import type { GrayTarget } from "../../api/gray.ts";
import type { Listener } from "../../api/listeners.ts";
import { canonicalAddress, parseAddressList } from "../../client_addresses.ts";
import { Field, TextAreaField } from "../../components/field.tsx";
import { t } from "../../i18n.ts";

/** The form's text, as typed. */
export interface TargetInput {
  kind: "addresses" | "tag" | "labels";
  addresses: string;
  tag: string;
  labels: string;
}

export function targetInputOf(target: GrayTarget = { addresses: [] }): TargetInput {
  const empty = { addresses: "", tag: "", labels: "" };
  if ("addresses" in target) return { ...empty, kind: "addresses", addresses: target.addresses.join(", ") };
  return { ...empty, ...target, kind: "tag" in target ? "tag" : "labels" };
}

/** Nacos's rule for tags. */
const TAG = /^[\p{L}\p{N}_.:-]{1,16}$/u;
/** One condition of a label expression. The server checks the characters and the length. */
const LABEL_CONDITION = /^[^\s=,&|]+=[^\s=,&|]+(,[^\s=,&|]+)*$/;
const MAX_NAMED_INVALID = 5;

export interface ParsedTarget {
  /** `undefined` while the input is empty or invalid. */
  target?: GrayTarget;
  error?: string;
}

export function parseTarget(input: TargetInput, reported: string[]): ParsedTarget {
  if (input.kind === "labels") {
    // The server names the release after the expression without whitespace.
    const labels = input.labels.trim().replace(/\s*(&&|\|\||[=,])\s*/g, "$1");
    if (labels === "") return {};
    const isValid = labels.split(/&&|\|\|/).every((it) => LABEL_CONDITION.test(it));
    return isValid ? { target: { labels } } : { error: t("grayLabelsInvalid") };
  }
  if (input.kind === "tag") {
    const tag = input.tag.trim();
    if (tag === "") return {};
    return TAG.test(tag) ? { target: { tag } } : { error: t("grayTagInvalid") };
  }
  const { addresses, invalid } = parseAddressList(input.addresses, reported);
  if (invalid.length > 0)
    return { error: t("grayAddressInvalid", { list: invalid.slice(0, MAX_NAMED_INVALID).join(", ") }) };
  return addresses.length === 0 ? {} : { target: { addresses } };
}

interface GrayTargetsProps {
  input: TargetInput;
  error: string | undefined;
  listeners: Listener[];
  /** Whether a running release is edited. Its tag or expression identifies it, so only its addresses can change. */
  isRunning: boolean;
  onChange: (input: TargetInput) => void;
}

function Addresses({ input, error, listeners, onChange }: GrayTargetsProps): JSX.Element {
  const connected = new Map(listeners.map((it) => [canonicalAddress(it.address), it.application]));
  const { addresses, invalid } = parseAddressList(input.addresses, [...connected.keys()]);
  const toggle = (address: string) => {
    const next = addresses.includes(address) ? addresses.filter((it) => it !== address) : [...addresses, address];
    onChange({ ...input, addresses: [...next, ...invalid].join(", ") });
  };
  return (
    <div class="gray-addresses">
      <TextAreaField
        label={t("grayAddresses")}
        value={input.addresses}
        placeholder="10.0.0.7, 10.0.0.8"
        hint={t("grayAddressesHint")}
        error={error}
        onInput={(text) => onChange({ ...input, addresses: text })}
      />
      <fieldset class="gray-clients">
        <legend>{t("grayConnectedClients")}</legend>
        {connected.size === 0 && <p class="muted">{t("grayNoClients")}</p>}
        {[...connected].map(([address, application]) => (
          <label key={address} class="check">
            <input type="checkbox" checked={addresses.includes(address)} onChange={() => toggle(address)} />
            <span class="mono">{address}</span>
            <span class="muted">{application}</span>
          </label>
        ))}
      </fieldset>
    </div>
  );
}

export function GrayTargets(props: GrayTargetsProps): JSX.Element {
  const { input, error, isRunning, onChange } = props;
  const option = (kind: TargetInput["kind"], label: string) => (
    <label class="check">
      <input
        type="radio"
        name="gray-kind"
        checked={input.kind === kind}
        onChange={() => onChange({ ...input, kind })}
      />
      {label}
    </label>
  );
  if (isRunning && input.kind === "tag") return <p>{t("grayForTag", { tag: input.tag })}</p>;
  if (isRunning && input.kind === "labels") return <p>{t("grayForLabels", { labels: input.labels })}</p>;
  return (
    <div class="gray-targets">
      {!isRunning && (
        <div class="inline" role="radiogroup" aria-label={t("graySelectBy")}>
          <span class="muted">{t("graySelectBy")}</span>
          {option("addresses", t("grayByAddress"))}
          {option("tag", t("tag"))}
          {option("labels", t("grayByLabels"))}
        </div>
      )}
      {input.kind === "addresses" && <Addresses {...props} />}
      {input.kind === "labels" && (
        <Field
          label={t("grayLabels")}
          value={input.labels}
          placeholder="zone=a,b&&canary=yes||AppName=orders"
          hint={t("grayLabelsHint")}
          error={error}
          onInput={(labels) => onChange({ ...input, labels })}
        />
      )}
      {input.kind === "tag" && (
        <Field
          label={t("grayTag")}
          value={input.tag}
          placeholder="canary"
          hint={t("grayTagHint")}
          error={error}
          onInput={(tag) => onChange({ ...input, tag })}
        />
      )}
    </div>
  );
}
