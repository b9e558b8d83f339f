// One line of a form: what is asked for, the place for it, and a hint.

import type { ComponentChildren, JSX } from "preact";
import { useId } from "preact/hooks";

interface FieldProps {
  label: string;
  value: string;
  onInput: (value: string) => void;
  hint?: string | undefined;
  error?: string | undefined;
  type?: "text" | "password";
  isRequired?: boolean;
  isFirst?: boolean;
  completes?: string;
}

export function Field(props: FieldProps): JSX.Element {
  const { label, value, onInput, hint, error, type = "text", isRequired = false, isFirst = false, completes } = props;
  const id = useId();
  const said = error ?? hint;
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <input
        id={id}
        type={type as "text"}
        value={value}
        required={isRequired}
        // What is asked for first has the focus when it appears.
        ref={isFirst ? focusOnce : null}
        spellcheck={false}
        autocomplete={completes ?? "off"}
        aria-invalid={error !== undefined}
        aria-describedby={said === undefined ? undefined : `${id}-said`}
        onInput={(event) => onInput(event.currentTarget.value)}
      />
      {said !== undefined && (
        <small id={`${id}-said`} class={error === undefined ? "" : "error"}>
          {said}
        </small>
      )}
    </div>
  );
}

const seen = new WeakSet<HTMLElement>();

function focusOnce(input: HTMLInputElement | null): void {
  if (input === null || seen.has(input)) return;
  seen.add(input);
  queueMicrotask(() => input.focus());
}

interface ChoiceProps {
  label: string;
  value: string;
  values: readonly string[];
  /** What they are called; else as they are. */
  named?: (value: string) => string;
  onChange: (value: string) => void;
}

export function Choice({ label, value, values, named = String, onChange }: ChoiceProps): JSX.Element {
  const id = useId();
  const all = values.includes(value) ? values : [value, ...values];
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <select id={id} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
        {all.map((known) => (
          <option key={known} value={known}>
            {named(known)}
          </option>
        ))}
      </select>
    </div>
  );
}

/** What is said where there is nothing to show. */
export function Told({ text, children }: { text: string; children?: ComponentChildren }): JSX.Element {
  return (
    <div class="told">
      <p>{text}</p>
      {children}
    </div>
  );
}
