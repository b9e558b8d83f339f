// Adds, edits and deletes the named strategies in the draft of a policy.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { checkPolicy, type PolicyDocument } from "../../api/policy.ts";
import { FormDialog } from "../../components/dialog.tsx";
import { Field, SelectField } from "../../components/field.tsx";
import { AddButton } from "../../components/list_fields.tsx";
import { Card } from "../../components/page.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { t } from "../../i18n.ts";
import { asObject, asObjects, type JsonObject, omit } from "../../json.ts";
import { namespace } from "../../router.ts";
import { CustomSteps, parseSteps, type StepInput, toStepInput } from "../config/custom_steps.tsx";
import { explainField, type InvalidField } from "../config/invalid_field.ts";
import { GatesField, parseGate } from "./gate_fields.tsx";

/** The server's built-in strategy, which a policy can redefine. */
const STANDARD = {
  steps: [
    { count: 1, bake: "5m" },
    { percent: 25, bake: "5m" },
    { percent: 100, bake: "5m" },
  ],
};
const NAME = /^(?!(default|none)$)[\w-]{0,64}$/;

type WrittenStep = StepInput & { written?: JsonObject };

const fromStep = (written: JsonObject): WrittenStep => ({ ...toStepInput(written), written });

/** Returns a step's JSON, in which the fields that the user did not edit stay as they were written. */
function toStep({ written, ...input }: WrittenStep): object | undefined {
  const before = written && toStepInput(written);
  if (before?.kind !== input.kind || before.value !== input.value) return parseSteps([input])?.steps[0];
  const { bake, manual } = input;
  return { ...written, ...(bake !== before.bake && { bake: bake.trim() }), ...(manual !== before.manual && { manual }) };
}

interface StrategyDialogProps {
  /** Empty for a new strategy. */
  name: string;
  all: JsonObject;
  onSave: (name: string, strategy: JsonObject) => void;
  onClose: () => void;
}

function StrategyDialog({ all, onSave, onClose, ...props }: StrategyDialogProps): JSX.Element {
  const isNew = props.name === "";
  const base = asObject(isNew ? STANDARD : all[props.name]);
  const [name, setName] = useState(props.name);
  const [inputs, setInputs] = useState(() => asObjects(base["steps"] ?? STANDARD.steps).map(fromStep));
  const [gates, setGates] = useState(asObjects(base["gates"]));
  const [onUnknown, setOnUnknown] = useState(base["onUnknown"]);
  const [rejected, setRejected] = useState<InvalidField & { inputs: unknown; gates: unknown }>();
  const invalid = rejected?.inputs === inputs && rejected.gates === gates ? rejected : undefined;
  const steps = inputs.map(toStep);
  const isTaken = isNew && Object.hasOwn(all, name);
  const nameError = isTaken ? t("integrationNameTaken") : NAME.test(name) ? undefined : t("strategyNameRule");
  const save = async () => {
    const strategy = { ...base, steps, gates: gates.length > 0 ? gates.map(parseGate) : undefined, onUnknown };
    const { error } = await checkPolicy(namespace.value, JSON.stringify({ strategies: { [name]: strategy } }));
    if (error !== null) {
      const isInItem = /\]\./.test(error.field);
      setRejected({ ...error, inputs, gates });
      throw new Error(isInItem ? t("correctMarkedField") : explainField(error));
    }
    onSave(name, strategy);
  };
  return (
    <FormDialog
      title={isNew ? t("strategyAdd") : t("strategyEdit", { name })}
      action={t("policyApply")}
      size="large"
      isReady={nameError === undefined && !steps.includes(undefined)}
      onDone={save}
      onClose={onClose}
    >
      <div class="field-row">
        {isNew && <Field label={t("name")} value={name} error={nameError} onInput={setName} isRequired isFirst />}
        <SelectField
          label={t("strategyOnUnknown")}
          value={onUnknown === "rollback" ? onUnknown : "pause"}
          values={["pause", "rollback"]}
          named={(it) => t(it === "pause" ? "rolloutAction_pause" : "rollBack")}
          onChange={setOnUnknown}
        />
      </div>
      <CustomSteps steps={inputs} invalid={invalid} onChange={setInputs} />
      <GatesField gates={gates} invalid={invalid} onChange={setGates} />
    </FormDialog>
  );
}

interface StrategyEditorProps {
  policy: PolicyDocument;
  onChange: (policy: PolicyDocument) => void;
}

export function StrategyEditor({ policy, onChange }: StrategyEditorProps): JSX.Element {
  const [edited, setEdited] = useState<string>();
  const own = asObject(policy.strategies);
  const all = { standard: STANDARD, ...own };
  const renderRow = ([name, strategy]: [string, unknown]) => {
    const { steps = STANDARD.steps, gates } = asObject(strategy);
    const isNeeded = name !== "standard" && policy.rules?.some((it) => it.strategy === name);
    const remove = {
      label: t(name === "standard" ? "strategyReset" : "remove"),
      onSelect: () => onChange({ ...policy, strategies: omit(own, [name]) }),
      deniedReason: isNeeded ? t("strategyInUse") : undefined,
      isHidden: !Object.hasOwn(own, name),
      isDanger: true,
    };
    return (
      <li key={name}>
        <div>
          <strong class="mono">{name}</strong>
          <span class="cell-note">
            {t("strategySummary", { steps: asObjects(steps).length, gates: asObjects(gates).length })}
          </span>
        </div>
        <RowActions name={name} actions={[{ label: t("edit"), onSelect: () => setEdited(name) }, remove]} inline={2} />
      </li>
    );
  };
  return (
    <Card
      title={t("policyStrategies")}
      description={t("policyStrategiesText")}
      actions={<AddButton label={t("strategyAdd")} onClick={() => setEdited("")} />}
      isFlush
    >
      <ul class="item-list">{Object.entries(all).map(renderRow)}</ul>
      {edited !== undefined && (
        <StrategyDialog
          name={edited}
          all={all}
          onSave={(name, strategy) => onChange({ ...policy, strategies: { ...own, [name]: strategy } })}
          onClose={() => setEdited(undefined)}
        />
      )}
    </Card>
  );
}
