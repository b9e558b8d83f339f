// Selects the clients of a gray release: by typed or picked IP addresses, or by tag.

import type { JSX } from "preact";

import type { GrayTarget } from "../../api/gray.ts";
import type { Listener } from "../../api/listeners.ts";
import { canonicalAddress, parseAddressList } from "../../client_addresses.ts";
import { Field, TextAreaField } from "../../components/field.tsx";
import { t } from "../../i18n.ts";

/** The form's text, as typed. */
export interface TargetInput {
  kind: "addresses" | "tag";
  addresses: string;
  tag: string;
}

export function targetInputOf(target: GrayTarget = { addresses: [] }): TargetInput {
  if ("tag" in target) return { kind: "tag", addresses: "", tag: target.tag };
  return { kind: "addresses", addresses: target.addresses.join(", "), tag: "" };
}

/** Nacos's rule for tags. */
const TAG = /^[\p{L}\p{N}_.:-]{1,16}$/u;
const MAX_NAMED_INVALID = 5;

export interface ParsedTarget {
  /** `undefined` while the input is empty or invalid. */
  target?: GrayTarget;
  error?: string;
}

export function parseTarget(input: TargetInput, reported: string[]): ParsedTarget {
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
  /** Whether a running release is edited. Its kind and tag identify it, so only its addresses can change. */
  isRunning: boolean;
  onChange: (input: TargetInput) => void;
}

function Addresses({ input, error, listeners, onChange }: GrayTargetsProps): JSX.Element {
  const connected = new Map(listeners.map((it) => [canonicalAddress(it.address), it.app]));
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
  return (
    <div class="gray-targets">
      {!isRunning && (
        <div class="inline" role="radiogroup" aria-label={t("graySelectBy")}>
          <span class="muted">{t("graySelectBy")}</span>
          {option("addresses", t("grayByAddress"))}
          {option("tag", t("tag"))}
        </div>
      )}
      {input.kind === "addresses" ? (
        <Addresses {...props} />
      ) : (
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
