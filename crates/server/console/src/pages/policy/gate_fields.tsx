// The form fields of a strategy's gates.

import type { JSX } from "preact";

import type { GateType } from "../../api/rollouts.ts";
import { Checkbox } from "../../components/checkbox.tsx";
import { Field, SelectField, TextAreaField } from "../../components/field.tsx";
import { ItemsField } from "../../components/list_fields.tsx";
import { t } from "../../i18n.ts";
import { asText, type JsonObject } from "../../json.ts";
import { errorIn, type InvalidField } from "../config/invalid_field.ts";

/** The one-line fields of each type of gate. */
const FIELDS = {
  probe: ["path", "port"],
  prometheus: ["endpoint", "min", "max"],
  http: ["endpoint", "path"],
  clients: ["maxLossPercent"],
} as const;
const TYPES = Object.keys(FIELDS) as (keyof typeof FIELDS)[];
const NUMBERS = new Set(["port", "min", "max", "maxLossPercent"]);

/** Converts a gate's typed numbers and drops its empty fields. The server reports a number that is malformed. */
export function parseGate(gate: JsonObject): JsonObject {
  const fields = Object.entries(gate).filter(([, value]) => asText(value).trim() !== "");
  return Object.fromEntries(
    fields.map(([name, value]) => [name, NUMBERS.has(name) && Number.isFinite(Number(value)) ? Number(value) : value]),
  );
}

interface GateFieldsProps {
  gate: JsonObject;
  error: ReturnType<typeof errorIn>;
  onChange: (gate: JsonObject) => void;
}

function GateFields({ gate, error, onChange }: GateFieldsProps): JSX.Element {
  const type = TYPES.find((it) => it === gate["type"]);
  const inputs: readonly string[] = type === undefined ? [] : [...FIELDS[type], "query"];
  const bind = (name: string) => ({
    value: asText(gate[name]),
    error: error?.name === name ? error.text : undefined,
    onInput: (text: string) => onChange({ ...gate, [name]: text }),
  });
  return (
    <>
      <div class="field-row">
        <SelectField
          label={t("gateType")}
          value={type ?? ""}
          values={TYPES}
          named={(it) => it && t(`gate_${it as GateType}`)}
          onChange={(it) => onChange({ type: it })}
        />
        {type &&
          FIELDS[type].map((name) => (
            <Field key={name} label={t(`gateField_${name}`)} hint={t(`policyField_${name}`)} {...bind(name)} />
          ))}
      </div>
      {error && !inputs.includes(error.name) && <small class="error">{error.text}</small>}
      {type === "prometheus" && (
        <TextAreaField label={t("gateField_query")} hint={t("policyField_query")} rows={2} {...bind("query")} />
      )}
      {type === "clients" && (
        <Checkbox
          label={t("gateField_enabled")}
          isChecked={gate["enabled"] !== false}
          onChange={(isOn) => onChange({ ...gate, enabled: isOn ? undefined : false })}
        />
      )}
    </>
  );
}

interface GatesFieldProps {
  gates: JsonObject[];
  invalid: InvalidField | undefined;
  onChange: (gates: JsonObject[]) => void;
}

export function GatesField({ gates, invalid, onChange }: GatesFieldProps): JSX.Element {
  return (
    <ItemsField
      label={t("rolloutGates")}
      addLabel={t("gateAdd")}
      hint={t("gatesBuiltIn")}
      items={gates}
      newItem={{ type: "probe", path: "/actuator/health" }}
      onChange={onChange}
    >
      {(gate, replace) => (
        <GateFields gate={gate} error={errorIn(invalid, `gates[${gates.indexOf(gate)}]`)} onChange={replace} />
      )}
    </ItemsField>
  );
}
