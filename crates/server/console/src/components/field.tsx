// Labeled form fields.

import type { JSX } from "preact";
import { useId } from "preact/hooks";

interface FieldProps {
  label: string;
  value: string;
  onInput: (value: string) => void;
  hint?: string | undefined;
  error?: string | undefined;
  type?: "text" | "password" | "number";
  placeholder?: string | undefined;
  isRequired?: boolean;
  isFirst?: boolean;
  autocomplete?: string;
}

export function Field(props: FieldProps): JSX.Element {
  const {
    label,
    value,
    onInput,
    hint,
    error,
    type = "text",
    isRequired = false,
    isFirst = false,
    autocomplete,
  } = props;
  const id = useId();
  const note = error ?? hint;
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <input
        id={id}
        type={type as "text"}
        value={value}
        placeholder={props.placeholder}
        step={type === "number" ? "any" : undefined}
        required={isRequired}
        // Focus the form's first field when it mounts.
        ref={isFirst ? focusOnce : null}
        // A dialog opens after its fields have mounted, and would focus its close button.
        autofocus={isFirst}
        spellcheck={false}
        autocomplete={autocomplete ?? "off"}
        aria-invalid={error !== undefined}
        aria-describedby={note === undefined ? undefined : `${id}-note`}
        onInput={(event) => onInput(event.currentTarget.value)}
      />
      {note !== undefined && (
        <small id={`${id}-note`} class={error === undefined ? "" : "error"}>
          {note}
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

interface SelectFieldProps {
  label: string;
  value: string;
  values: readonly string[];
  /** Returns an option's label. Defaults to the value itself. */
  named?: (value: string) => string;
  onChange: (value: string) => void;
}

export function SelectField({ label, value, values, named = String, onChange }: SelectFieldProps): JSX.Element {
  const id = useId();
  const all = values.includes(value) ? values : [value, ...values];
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <select id={id} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
        {all.map((candidate) => (
          <option key={candidate} value={candidate}>
            {named(candidate)}
          </option>
        ))}
      </select>
    </div>
  );
}

interface TextAreaFieldProps extends Pick<
  FieldProps,
  "label" | "value" | "onInput" | "hint" | "error" | "placeholder"
> {
  rows?: number;
}

export function TextAreaField({
  label,
  value,
  onInput,
  hint,
  error,
  placeholder,
  rows = 3,
}: TextAreaFieldProps): JSX.Element {
  const id = useId();
  const note = error ?? hint;
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <textarea
        id={id}
        rows={rows}
        value={value}
        placeholder={placeholder}
        spellcheck={false}
        aria-invalid={error !== undefined}
        aria-describedby={note === undefined ? undefined : `${id}-note`}
        onInput={(event) => onInput(event.currentTarget.value)}
      />
      {note !== undefined && (
        <small id={`${id}-note`} class={error === undefined ? "" : "error"}>
          {note}
        </small>
      )}
    </div>
  );
}
