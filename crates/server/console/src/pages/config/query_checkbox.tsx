// A filter checkbox whose state is a query parameter of the URL.

import type { JSX } from "preact";

import { namespaceName } from "../../components/namespace.tsx";
import { t } from "../../i18n.ts";
import { namespace, queryParam, updateQuery } from "../../router.ts";

export function QueryCheckbox({ name, label }: { name: string; label: string }): JSX.Element {
  const isChecked = queryParam(name) !== "";
  return (
    <label class="check">
      <input type="checkbox" checked={isChecked} onChange={() => updateQuery({ [name]: isChecked ? "" : "1" })} />
      {label}
    </label>
  );
}

/** Sets the router's `scope`. */
export function ScopeCheckbox(): JSX.Element {
  return <QueryCheckbox name="here" label={t("onlyIn", { name: namespaceName(namespace.value) })} />;
}
