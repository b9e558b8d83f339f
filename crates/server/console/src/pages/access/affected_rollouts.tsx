// Names the pending rollouts that a withdrawal of access would stop, or would leave with fewer approvals.

import type { JSX } from "preact";

import { type AccessChange, previewAccessChange } from "../../api/access.ts";
import { Alert } from "../../components/alert.tsx";
import { useQuery } from "../../hooks/query.ts";
import { formatList, t } from "../../i18n.ts";
import { RolloutsUnchecked } from "../config/findings.tsx";
import { rolloutHref, rolloutName } from "../rollouts/labels.tsx";

/** Limits the wait for the preview, so that a slow node cannot delay an urgent revocation. */
const PREVIEW_TIMEOUT_MS = 2000;

interface AffectedRollouts {
  isLoading: boolean;
  notice: JSX.Element | undefined;
}

/** The server previews one withdrawal at a time, without the effect of the others or of added roles. */
export function useAffectedRollouts(withdrawals: AccessChange[], addsRoles = false): AffectedRollouts {
  const { data, error, isLoading } = useQuery(
    () => Promise.all(withdrawals.map((it) => previewAccessChange(it, AbortSignal.timeout(PREVIEW_TIMEOUT_MS)))),
    [JSON.stringify(withdrawals)],
  );
  if (error !== undefined) return { isLoading, notice: <RolloutsUnchecked error={error} /> };
  const rollouts = new Map(data?.flatMap((it) => it.rollouts).map((it) => [it.id, it]));
  const hidden = Math.max(0, ...(data ?? []).map((it) => it.hidden));
  const notice = (
    <>
      {rollouts.size + hidden > 0 && (
        <Alert tone="warn">
          {[...rollouts.values()].map((it) => (
            <div key={it.id}>
              <a href={rolloutHref(it)} target="_blank">
                {rolloutName(it.id)}
              </a>{" "}
              {it.isStopped ? t("affectedStopped") : t("affectedApprovals", { list: formatList(it.lostApprovals) })}
            </div>
          ))}
          {hidden > 0 && t("affectedHidden", { n: hidden })}
        </Alert>
      )}
      {withdrawals.length > (addsRoles ? 0 : 1) && <p class="muted">{t("affectedSeparately")}</p>}
    </>
  );
  return { isLoading: isLoading && withdrawals.length > 0, notice };
}
