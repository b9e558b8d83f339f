// The help page: connection examples, concepts and keyboard shortcuts.

import type { JSX } from "preact";

import { apiLink } from "../../api/client.ts";
import { Facts } from "../../components/facts.tsx";
import { Card, Page } from "../../components/page.tsx";
import { t } from "../../i18n.ts";
import { ConnectCard } from "./connect.tsx";

const SHORTCUTS = [
  ["Ctrl+K", "shortcutSearch"],
  ["Ctrl+S", "shortcutReview"],
  ["Ctrl+F", "shortcutFind"],
  ["↑ ↓", "shortcutRows"],
  ["Esc, Tab", "shortcutLeave"],
] as const;

const CONCEPTS = [
  ["namespace", "conceptNamespace"],
  ["group", "conceptGroup"],
  ["dataId", "conceptDataId"],
  ["navGray", "conceptGray"],
  ["quorum", "conceptQuorum"],
] as const;

export function HelpPage(): JSX.Element {
  return (
    <Page
      title={t("help")}
      description={t("helpDescription")}
      actions={
        <a class="button" href={apiLink("/quorate/v1/openapi.json")} target="_blank" rel="noreferrer">
          {t("helpOpenApi")}
        </a>
      }
    >
      <ConnectCard title={t("connectTitle")} />
      <div class="card-grid">
        <Card title={t("helpConcepts")}>
          <Facts facts={CONCEPTS.map(([term, text]) => ({ label: t(term), value: t(text) }))} />
        </Card>
        <Card title={t("helpShortcuts")}>
          <Facts facts={SHORTCUTS.map(([keys, text]) => ({ label: keys, value: t(text) }))} />
        </Card>
      </div>
    </Page>
  );
}
