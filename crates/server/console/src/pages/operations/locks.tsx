// The lock page: lists the held locks and releases them.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { listLocks, type Lock, type LockList, type ReleasableLock, releaseLock } from "../../api/locks.ts";
import { Alert } from "../../components/alert.tsx";
import { ConfirmDialog } from "../../components/dialog.tsx";
import { Filters } from "../../components/filters.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Page } from "../../components/page.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { showToast } from "../../components/toast.tsx";
import { NoRows } from "../../components/virtual_table.tsx";
import { writeAction } from "../../components/write_controls.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { queryParam, updateQuery } from "../../router.ts";

/** Locks have no server events. */
const POLL_INTERVAL_MS = 2000;
const COLUMNS = ["lockName", "lockOwner", "lockType", "lockToken", "lockExpires", "actions"] as const;

export function LocksPage(): JSX.Element {
  const search = queryParam("q");
  const query = useQuery((signal) => listLocks(search, signal), [search]);
  usePolling(POLL_INTERVAL_MS, query);
  const [releasing, setReleasing] = useState<ReleasableLock | undefined>(undefined);
  const release = async (lock: ReleasableLock) => {
    await releaseLock(lock).finally(query.refetch);
    showToast(t("lockReleased", { name: lock.name }));
  };
  const renderRow = (lock: Lock) => {
    const { name, kind, owner, holds, token, remainingMs } = lock;
    const action = {
      label: t("lockRelease"),
      isDanger: true,
      isHidden: token === null,
      onSelect: () => setReleasing(token === null ? undefined : { ...lock, token }),
    };
    return (
      <tr key={`${kind} ${name}`}>
        <td class="mono">{name}</td>
        <td data-label={t("lockOwner")}>{owner || <span class="muted">{t("lockNoOwner")}</span>}</td>
        <td>
          {t(`lockType_${kind}`)} {holds > 1 && <span class="muted">{t("lockHolds", { n: holds })}</span>}
        </td>
        <td class="mono" data-label={t("lockToken")}>
          {token}
        </td>
        <td data-label={t("lockExpires")}>{t("lockSeconds", { n: Math.ceil(remainingMs / 1000) })}</td>
        <td class="actions">
          <RowActions name={name} actions={[writeAction(action)]} />
        </td>
      </tr>
    );
  };
  const renderTable = ({ total, locks }: LockList) => {
    if (locks.length === 0) {
      const clear = search === "" ? undefined : () => updateQuery({ q: "" });
      return <NoRows icon="lock" title={t("locksEmpty")} text={t("locksEmptyHint")} onClear={clear} />;
    }
    return (
      <>
        {total > locks.length && <Alert>{t("firstOfTotal", { n: locks.length, total })}</Alert>}
        <table>
          <thead>
            <tr>
              {COLUMNS.map((it) => (
                <th key={it}>{t(it)}</th>
              ))}
            </tr>
          </thead>
          <tbody>{locks.map(renderRow)}</tbody>
        </table>
      </>
    );
  };
  return (
    <Page
      title={t("navLocks")}
      description={t("locksIntro")}
      toolbar={<Filters fields={[{ name: "q", label: t("lockName") }]} />}
    >
      <LoadState query={query}>{renderTable}</LoadState>
      {releasing && (
        <ConfirmDialog
          title={t("lockReleaseTitle", { name: releasing.name })}
          action={t("lockReleaseAction")}
          facts={[
            { label: t("lockOwner"), value: releasing.owner || t("lockNoOwner") },
            { label: t("lockToken"), value: releasing.token, isCode: true },
          ]}
          isDangerous
          onDone={() => release(releasing)}
          onClose={() => setReleasing(undefined)}
        >
          <p>{t("lockReleaseDetail")}</p>
        </ConfirmDialog>
      )}
    </Page>
  );
}
