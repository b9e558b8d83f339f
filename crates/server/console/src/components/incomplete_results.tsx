// The warning above a list that is collected from all nodes.

import type { JSX } from "preact";

import { t } from "../i18n.ts";
import { Alert } from "./alert.tsx";

export function IncompleteResults({ unreachableNodes }: { unreachableNodes: number }): JSX.Element | null {
  return unreachableNodes === 0 ? null : <Alert tone="warn">{t("resultsIncomplete", { n: unreachableNodes })}</Alert>;
}
