// The Audit page.

import type { JSX } from "preact";

import { Page } from "../../components/page.tsx";
import { t } from "../../i18n.ts";

export function AuditPage(): JSX.Element {
  return <Page title={t("navAudit")} />;
}
