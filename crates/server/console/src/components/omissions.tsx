// Lists what an operation left out.

import type { JSX } from "preact";

import type { Omission } from "../api/kinds.ts";
import { t, translateServerText } from "../i18n.ts";

function explain({ reason, namespace, group, dataId, message }: Omission): string {
  const name = [namespace, group, dataId].filter(Boolean).join("/");
  return translateServerText(message, `omitted_${reason}`, { name });
}

export function Omissions({ all, max }: { all: Omission[]; max: number }): JSX.Element {
  return (
    <div>
      {t("omissionCount", { n: all.length })} {all.length > max && t("firstOnes", { n: max })}
      <ul>
        {all.slice(0, max).map((it) => (
          <li key={it.message} title={it.message}>
            {explain(it)}
          </li>
        ))}
      </ul>
    </div>
  );
}
