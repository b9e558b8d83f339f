// A list filter with fixed options, stored in a query parameter.

import type { JSX } from "preact";

import { queryParam, updateQuery } from "../router.ts";

interface FilterSelectProps {
  /** The query parameter. */
  name: string;
  label: string;
  /** The option whose value is empty applies when the parameter is absent. */
  options: readonly { value: string; label: string }[];
}

export function FilterSelect({ name, label, options }: FilterSelectProps): JSX.Element {
  const value = queryParam(name);
  const all = options.some((it) => it.value === value) ? options : [...options, { value, label: value }];
  return (
    <select aria-label={label} value={value} onChange={(event) => updateQuery({ [name]: event.currentTarget.value })}>
      {all.map((it) => (
        <option key={it.value} value={it.value}>
          {it.label}
        </option>
      ))}
    </select>
  );
}
