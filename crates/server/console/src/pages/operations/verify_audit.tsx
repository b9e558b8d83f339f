// Dialog that verifies the hash chains of the audit log.

import type { JSX } from "preact";

import { type ChainCheck, verifyAuditLog } from "../../api/audit.ts";
import { Status } from "../../components/badge.tsx";
import { Dialog } from "../../components/dialog.tsx";
import { IncompleteResults } from "../../components/incomplete_results.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { useQuery } from "../../hooks/query.ts";
import { formatNumber, t } from "../../i18n.ts";

function renderRow(name: string, { records, fault }: ChainCheck): JSX.Element {
  return (
    <tr key={name}>
      <td>{name}</td>
      <td data-label={t("auditValidRecords")}>{formatNumber(records)}</td>
      <td>
        <Status tone={fault ? "bad" : "good"}>{t(fault ? "auditBroken" : "auditIntact")}</Status>
        {fault && <small class="cell-note">{fault}</small>}
      </td>
    </tr>
  );
}

export function VerifyAuditDialog({ onClose }: { onClose: () => void }): JSX.Element {
  const query = useQuery(verifyAuditLog, []);
  return (
    <Dialog title={t("auditVerifyTitle")} size="medium" onClose={onClose}>
      <div class="body last">
        <p class="muted">{t("auditVerifyIntro")}</p>
        <LoadState query={query}>
          {({ replicated, nodes, unreachableNodes }) => (
            <>
              <IncompleteResults unreachableNodes={unreachableNodes} />
              <table>
                <thead>
                  <tr>
                    <th>{t("auditLogSource")}</th>
                    <th>{t("auditValidRecords")}</th>
                    <th>{t("state")}</th>
                  </tr>
                </thead>
                <tbody>
                  {renderRow(t("auditReplicatedLog"), replicated)}
                  {nodes.map((it) => renderRow(t("auditNodeLog", { id: it.node }), it))}
                </tbody>
              </table>
            </>
          )}
        </LoadState>
      </div>
    </Dialog>
  );
}
