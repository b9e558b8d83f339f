// Edits the steps of a staged rollout or of a named strategy.

import type { JSX } from "preact";
import { useId } from "preact/hooks";

import type { StepSelector, TypedStrategy } from "../../api/rollouts.ts";
import { addressSpellings, parseAddressList } from "../../client_addresses.ts";
import { Checkbox } from "../../components/checkbox.tsx";
import { Icon } from "../../components/icon.tsx";
import { t } from "../../i18n.ts";
import { asText, type JsonObject } from "../../json.ts";
import { errorIn, type InvalidField } from "./invalid_field.ts";

const KINDS = ["count", "percent", "addresses", "labels"] as const;
const PLACEHOLDERS = { count: "1", percent: "25", addresses: "10.0.0.7, 10.0.0.8", labels: "zone=a&&canary=yes" };
/** The server's limit. */
const MAX_STEPS = 10;

/** A step as typed. */
export interface StepInput {
  kind: (typeof KINDS)[number];
  value: string;
  bake: string;
  manual: boolean;
}

export const DEFAULT_STEPS: StepInput[] = [
  { kind: "count", value: "1", bake: "5m", manual: false },
  { kind: "percent", value: "100", bake: "5m", manual: false },
];

/** Converts a step in a policy's JSON. */
export function toStepInput(step: JsonObject): StepInput {
  const kind = KINDS.find((it) => it in step) ?? "percent";
  const value = [step[kind]].flat().map(asText).join(", ");
  return { kind, value, bake: asText(step["bake"]), manual: step["manual"] === true };
}

function parseSelector({ kind, value }: StepInput): StepSelector | undefined {
  const text = value.trim();
  if (kind === "labels") return text === "" ? undefined : { labels: text };
  if (kind === "addresses") {
    const { addresses, invalid } = parseAddressList(text, []);
    return addresses.length === 0 || invalid.length > 0
      ? undefined
      : { addresses: addresses.flatMap(addressSpellings) };
  }
  if (!/^[1-9]\d{0,8}$/.test(text)) return undefined;
  return kind === "count" ? { count: Number(text) } : { percent: Number(text) };
}

/** Returns `undefined` while a step selects no clients. The server checks the ranges, the order and the bake times. */
export function parseSteps(inputs: StepInput[]): TypedStrategy | undefined {
  const steps = inputs.flatMap((it) => {
    const selector = parseSelector(it);
    return selector === undefined ? [] : [{ ...selector, bake: it.bake.trim(), manual: it.manual }];
  });
  return steps.length === inputs.length ? { steps } : undefined;
}

interface RowProps {
  step: StepInput;
  number: number;
  /** The last step always selects all clients. */
  isLast: boolean;
  invalid: InvalidField | undefined;
  onChange: (step: StepInput | undefined) => void;
}

function Row({ step, number, isLast, invalid, onChange }: RowProps): JSX.Element {
  const errorId = useId();
  const error =
    parseSelector(step) === undefined
      ? { name: step.kind, text: t(`policyField_${step.kind}`) }
      : errorIn(invalid, `steps[${number - 1}]`);
  const marks = (name: string) => error?.name === name && { "aria-invalid": true, "aria-describedby": errorId };
  const toKind = (value: string) => KINDS.find((it) => it === value) ?? step.kind;
  return (
    <div class="custom-step" role="group" aria-label={t("stepNumber", { n: number })}>
      <span class="muted">{t("stepNumber", { n: number })}</span>
      {isLast ? (
        <span class="custom-step-all">{t("stepAllClients")}</span>
      ) : (
        <>
          <select
            aria-label={t("graySelectBy")}
            value={step.kind}
            onChange={(event) => onChange({ ...step, kind: toKind(event.currentTarget.value), value: "" })}
          >
            {KINDS.map((it) => (
              <option key={it} value={it}>
                {t(`stepKind_${it}`)}
              </option>
            ))}
          </select>
          <input
            aria-label={t(`stepKind_${step.kind}`)}
            {...marks(step.kind)}
            placeholder={PLACEHOLDERS[step.kind]}
            spellcheck={false}
            value={step.value}
            onInput={(event) => onChange({ ...step, value: event.currentTarget.value })}
          />
        </>
      )}
      {/* The fields are in the order of events: a manual step pauses before it bakes. */}
      <Checkbox
        label={t("stepManualOption")}
        isChecked={step.manual}
        onChange={(manual) => onChange({ ...step, manual })}
      />
      <label class="check nowrap">
        {t("bakeTime")}
        <input
          {...marks("bake")}
          placeholder="5m"
          value={step.bake}
          onInput={(event) => onChange({ ...step, bake: event.currentTarget.value })}
        />
      </label>
      {!isLast && (
        <button type="button" class="quiet square" aria-label={t("stepRemove")} onClick={() => onChange(undefined)}>
          <Icon name="close" />
        </button>
      )}
      {error && (
        <small id={errorId} class="error">
          {error.text}
        </small>
      )}
    </div>
  );
}

interface CustomStepsProps {
  steps: StepInput[];
  invalid: InvalidField | undefined;
  onChange: (steps: StepInput[]) => void;
}

export function CustomSteps({ steps, invalid, onChange }: CustomStepsProps): JSX.Element {
  const replace = (index: number) => (step: StepInput | undefined) =>
    onChange(step === undefined ? steps.toSpliced(index, 1) : steps.with(index, step));
  const add = () => onChange(steps.toSpliced(-1, 0, { kind: "percent", value: "", bake: "5m", manual: false }));
  return (
    <fieldset class="custom-steps" aria-label={t("rolloutSteps")}>
      {steps.map((step, index) => (
        <Row
          key={`${index + 1}`}
          step={step}
          number={index + 1}
          isLast={index === steps.length - 1}
          invalid={invalid}
          onChange={replace(index)}
        />
      ))}
      <button type="button" class="button small" disabled={steps.length >= MAX_STEPS} onClick={add}>
        <Icon name="plus" />
        {t("stepAdd")}
      </button>
    </fieldset>
  );
}
