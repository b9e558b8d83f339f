// Labeled checkboxes.

import type { JSX } from "preact";

interface CheckboxProps {
  label: string;
  isChecked: boolean;
  onChange: (isChecked: boolean) => void;
}

export function Checkbox({ label, isChecked, onChange }: CheckboxProps): JSX.Element {
  return (
    <label class="check">
      <input type="checkbox" checked={isChecked} onChange={(event) => onChange(event.currentTarget.checked)} />
      {label}
    </label>
  );
}

interface CheckboxGroupProps<T> {
  label: string;
  values: readonly T[];
  /** Returns an option's label. Defaults to the value itself. */
  named?: (value: T) => string;
  selected: readonly T[];
  hint?: string | undefined;
  error?: string | undefined;
  onChange: (selected: T[]) => void;
}

export function CheckboxGroup<T extends string>(props: CheckboxGroupProps<T>): JSX.Element {
  const { label, values, named = String, selected, hint, error, onChange } = props;
  return (
    <fieldset class="field">
      <legend>{label}</legend>
      <div class="checkbox-group">
        {values.map((value) => (
          <Checkbox
            key={value}
            label={named(value)}
            isChecked={selected.includes(value)}
            onChange={(isChecked) =>
              onChange(values.filter((it) => (it === value ? isChecked : selected.includes(it))))
            }
          />
        ))}
      </div>
      {(error ?? hint) !== undefined && <small class={error && "error"}>{error ?? hint}</small>}
    </fieldset>
  );
}
