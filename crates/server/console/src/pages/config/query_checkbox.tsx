// A filter checkbox whose state is a query parameter of the URL.

import type { JSX } from "preact";

import { queryParam, updateQuery } from "../../router.ts";

export function QueryCheckbox({ name, label }: { name: string; label: string }): JSX.Element {
  const isChecked = queryParam(name) !== "";
  return (
    <label class="check">
      <input type="checkbox" checked={isChecked} onChange={() => updateQuery({ [name]: isChecked ? "" : "1" })} />
      {label}
    </label>
  );
}
