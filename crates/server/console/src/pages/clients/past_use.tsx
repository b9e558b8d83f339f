// The recorded readers of a config, including those that have stopped.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { ConfigKey } from "../../api/configs.ts";
import { getReaders, type ReadersReport } from "../../api/usage.ts";
import { IncompleteResults } from "../../components/incomplete_results.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Table } from "../../components/table.tsx";
import { RelativeTime } from "../../components/time.tsx";
import { CLIENT_COLUMNS, ClientRow, observationText, readerKey } from "../../components/usage.tsx";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { describeUse } from "../config/usage.tsx";

function Report({ report }: { report: ReadersReport }): JSX.Element {
  const [use] = report.configs;
  const readers = use?.readers ?? [];
  return (
    <div class="stack">
      <IncompleteResults unreachableNodes={report.silentNodes} />
      {use && <p>{describeUse(use)}</p>}
      {readers.length > 0 && (
        <Table label={t("pastUse")} columns={[...CLIENT_COLUMNS, "usageLastSeen"]}>
          {readers.map((it) => (
            <ClientRow key={readerKey(it)} client={it}>
              <RelativeTime ms={it.lastSeen} />
            </ClientRow>
          ))}
        </Table>
      )}
      <p class="muted">
        {use?.isCut && t("usageCut")} {observationText(report)} {t("usageAdminReads")}
      </p>
    </div>
  );
}

function Readers({ configKey }: { configKey: ConfigKey }): JSX.Element {
  const query = useQuery((signal) => getReaders(configKey, signal), []);
  return <LoadState query={query}>{(report) => <Report report={report} />}</LoadState>;
}

/** A collapsed section, which fetches the readers whenever it is opened. */
export function PastUse({ configKey }: { configKey: ConfigKey }): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  return (
    <details class="past-use" open={isOpen} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <strong>{t("pastUse")}</strong> <span class="muted">{t("pastUseText")}</span>
      </summary>
      {isOpen && <Readers configKey={configKey} />}
    </details>
  );
}
