// The Listeners page.

import type { JSX } from "preact";

import { Page } from "../../components/page.tsx";
import { t } from "../../i18n.ts";

export function ListenersPage(): JSX.Element {
  return <Page title={t("navListeners")} />;
}
