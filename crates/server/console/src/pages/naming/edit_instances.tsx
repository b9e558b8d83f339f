// Dialog that overrides the weight and metadata of instances.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { findServiceField } from "../../api/service_settings.ts";
import type { Instance, InstanceOverride } from "../../api/services.ts";
import { FormDialog } from "../../components/dialog.tsx";
import type { Fact } from "../../components/facts.tsx";
import { Field } from "../../components/field.tsx";
import { KeyValueEditor } from "../../components/key_value_editor.tsx";
import { useRejection } from "../../hooks/rejection.ts";
import { t } from "../../i18n.ts";
import { createPatch, findInvalidRow, fromRows, toRows } from "../../key_values.ts";
import { registeredValues } from "./overrides.ts";

const MAX_WEIGHT = 10_000;

export const isWeight = (text: string): boolean => text.trim() !== "" && Number(text) >= 0 && Number(text) <= MAX_WEIGHT;

/** Returns the metadata entries that all the instances share. */
function commonMetadata([first, ...others]: Instance[]): Record<string, string> {
  const isShared = ([name, value]: [string, string]) => others.every((it) => it.metadata[name] === value);
  return Object.fromEntries(Object.entries(first?.metadata ?? {}).filter(isShared));
}

interface EditInstancesProps {
  instances: Instance[];
  title: string;
  facts: Fact[];
  /** Receives only the fields that the user changed. */
  onSave: (override: InstanceOverride) => Promise<void>;
  onClose: () => void;
}

export function EditInstancesDialog({ instances, title, facts, onSave, onClose }: EditInstancesProps): JSX.Element {
  const doWeightsDiffer = new Set(instances.map((it) => it.weight)).size > 1;
  const originalWeight = doWeightsDiffer ? "" : String(instances[0]?.weight);
  const originalMetadata = commonMetadata(instances);
  const [weightText, setWeightText] = useState(originalWeight);
  const [metadata, setMetadata] = useState(() => toRows(originalMetadata));
  const weight = weightText.trim();
  const isWeightValid = weight === originalWeight || isWeight(weight);
  const { errorOf, explain } = useRejection({ metadata }, findServiceField);
  const registered = instances.map((it) => registeredValues(it).metadata);
  const save = () => {
    const patch = createPatch(originalMetadata, fromRows(metadata));
    // Entering the registered value ends the override of that key.
    for (const [key, value] of Object.entries(patch)) if (registered.every((it) => it[key] === value)) patch[key] = null;
    return onSave({ weight: weight === originalWeight ? undefined : Number(weight), metadata: patch });
  };
  return (
    <FormDialog
      title={title}
      action={t("save")}
      facts={facts}
      isReady={isWeightValid && findInvalidRow(metadata) < 0}
      onDone={() => save().catch(explain)}
      onClose={onClose}
    >
      <Field
        label={t("weight")}
        value={weightText}
        onInput={setWeightText}
        error={isWeightValid ? undefined : t("invalidWeight")}
        hint={t(doWeightsDiffer ? "weightsDiffer" : "weightHint")}
        isFirst
      />
      <KeyValueEditor
        label={t("metadata")}
        rows={metadata}
        fixedKeys={registered.flatMap((it) => Object.keys(it))}
        hint={t("instanceMetadataHint")}
        error={errorOf("metadata")}
        onChange={setMetadata}
      />
    </FormDialog>
  );
}
