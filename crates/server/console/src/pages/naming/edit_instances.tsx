// What an operator says of instances: their weight, and metadata.

import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";

import type { Instance, Said } from "../../api/services.ts";
import { Asked } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { pairsIn } from "../../key_values.ts";
import { say } from "../../i18n.ts";

const HIGHEST_WEIGHT = 10_000;

const written = (metadata: Record<string, string>): string =>
  Object.entries(metadata)
    .map(([name, value]) => `${name}=${value}`)
    .join("\n");

/** What all of them say. */
function shared([first, ...others]: Instance[]): Record<string, string> {
  const isShared = ([name, value]: [string, string]) => others.every((it) => it.metadata[name] === value);
  return Object.fromEntries(Object.entries(first?.metadata ?? {}).filter(isShared));
}

/** What is to be said anew; `null` for what is gone. */
function changed(before: Record<string, string>, after: Record<string, string>): Record<string, string | null> {
  const gone = Object.keys(before).filter((name) => !(name in after));
  const said = Object.entries(after).filter(([name, value]) => before[name] !== value);
  return { ...Object.fromEntries(gone.map((name) => [name, null])), ...Object.fromEntries(said) };
}

interface EditProps {
  of: Instance[];
  title: string;
  onSave: (said: Said) => Promise<void>;
  onClose: () => void;
}

export function Edit({ of, title, onSave, onClose }: EditProps): JSX.Element {
  const weights = new Set(of.map((it) => it.weight));
  const [weight, setWeight] = useState(weights.size === 1 ? String(of[0]?.weight) : "");
  const [before] = useState(() => shared(of));
  const [text, setText] = useState(() => written(before));
  const id = useId();
  const metadata = pairsIn(text);
  // Several that differ stay as they are unless something is said.
  const isWeight = weight.trim() === "" ? weights.size > 1 : Number(weight) >= 0 && Number(weight) <= HIGHEST_WEIGHT;
  const isRead = typeof metadata !== "number";
  const save = async () => {
    if (!isRead) return;
    const said = changed(before, metadata);
    await onSave({
      weight: weight.trim() === "" ? undefined : Number(weight),
      metadata: Object.keys(said).length === 0 ? undefined : said,
    });
  };
  return (
    <Asked title={title} action={say("save")} isReady={isRead && isWeight} onDone={save} onClose={onClose}>
      <Field
        label={say("weight")}
        value={weight}
        onInput={setWeight}
        error={isWeight ? undefined : say("badWeight")}
        hint={weights.size > 1 ? say("differentWeights") : undefined}
        isFirst
      />
      <div class="field">
        <label for={id}>{say("metadata")}</label>
        <textarea
          id={id}
          rows={6}
          spellcheck={false}
          value={text}
          aria-invalid={!isRead}
          onInput={(event) => setText(event.currentTarget.value)}
        />
        <small class={isRead ? "" : "error"}>{isRead ? say("metadataHint") : say("badMetadata", { n: metadata })}</small>
      </div>
    </Asked>
  );
}
