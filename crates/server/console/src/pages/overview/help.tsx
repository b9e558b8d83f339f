// The Help page.

import type { JSX } from "preact";

import { Page } from "../../components/page.tsx";
import { t } from "../../i18n.ts";

export function HelpPage(): JSX.Element {
  return <Page title={t("help")} />;
}
