// Dialog that overrides the weight and metadata of instances.

import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";

import type { Instance, InstanceOverride } from "../../api/services.ts";
import { FormDialog } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { parseKeyValues } from "../../key_values.ts";
import { t } from "../../i18n.ts";

const MAX_WEIGHT = 10_000;

const formatMetadata = (metadata: Record<string, string>): string =>
  Object.entries(metadata)
    .map(([name, value]) => `${name}=${value}`)
    .join("\n");

/** Returns the metadata entries that all the instances share. */
function commonMetadata([first, ...others]: Instance[]): Record<string, string> {
  const isShared = ([name, value]: [string, string]) => others.every((it) => it.metadata[name] === value);
  return Object.fromEntries(Object.entries(first?.metadata ?? {}).filter(isShared));
}

/** Returns the changed entries, with `null` for removed keys. */
function metadataPatch(before: Record<string, string>, after: Record<string, string>): Record<string, string | null> {
  const removed = Object.keys(before).filter((name) => !(name in after));
  const fields = Object.entries(after).filter(([name, value]) => before[name] !== value);
  return { ...Object.fromEntries(removed.map((name) => [name, null])), ...Object.fromEntries(fields) };
}

interface EditProps {
  instances: Instance[];
  title: string;
  onSave: (fields: InstanceOverride) => Promise<void>;
  onClose: () => void;
}

export function EditInstancesDialog({ instances, title, onSave, onClose }: EditProps): JSX.Element {
  const weights = new Set(instances.map((it) => it.weight));
  const [weight, setWeight] = useState(weights.size === 1 ? String(instances[0]?.weight) : "");
  const [before] = useState(() => commonMetadata(instances));
  const [text, setText] = useState(() => formatMetadata(before));
  const id = useId();
  const metadata = parseKeyValues(text);
  // If the weights differ, an empty field leaves them unchanged.
  const isWeightValid = weight.trim() === "" ? weights.size > 1 : Number(weight) >= 0 && Number(weight) <= MAX_WEIGHT;
  const isMetadataValid = typeof metadata !== "number";
  const save = async () => {
    if (!isMetadataValid) return;
    const fields = metadataPatch(before, metadata);
    await onSave({
      weight: weight.trim() === "" ? undefined : Number(weight),
      metadata: Object.keys(fields).length === 0 ? undefined : fields,
    });
  };
  return (
    <FormDialog
      title={title}
      action={t("save")}
      isReady={isMetadataValid && isWeightValid}
      onDone={save}
      onClose={onClose}
    >
      <Field
        label={t("weight")}
        value={weight}
        onInput={setWeight}
        error={isWeightValid ? undefined : t("badWeight")}
        hint={weights.size > 1 ? t("differentWeights") : undefined}
        isFirst
      />
      <div class="field">
        <label for={id}>{t("metadata")}</label>
        <textarea
          id={id}
          rows={6}
          spellcheck={false}
          value={text}
          aria-invalid={!isMetadataValid}
          onInput={(event) => setText(event.currentTarget.value)}
        />
        <small class={isMetadataValid ? "" : "error"}>
          {isMetadataValid ? t("metadataHint") : t("badMetadata", { n: metadata })}
        </small>
      </div>
    </FormDialog>
  );
}
