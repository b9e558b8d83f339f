// What a dry run reports before a confirmation.

import type { JSX } from "preact";

import { errorMessage, isUnreachable } from "../../api/client.ts";
import type { ConfigWrite } from "../../api/configs.ts";
import { translateWarning } from "../../api/diagnostics.ts";
import { dryRunPolicyChange, isPolicyKey } from "../../api/policy.ts";
import { Alert } from "../../components/alert.tsx";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";

export function dryRunFailure(error: unknown): string {
  // The usual message for a POST says that a write may have been applied. A `DOMException` is a timeout.
  return isUnreachable(error) || error instanceof DOMException ? t("noResponse") : errorMessage(error);
}

export function ServerWarnings({ warnings }: { warnings: string[] | undefined }): JSX.Element {
  return (
    <>
      {warnings?.map((it) => (
        <Alert key={it} tone="warn">
          {translateWarning(it)}
        </Alert>
      ))}
    </>
  );
}

export function RolloutsUnchecked({ error }: { error: unknown }): JSX.Element {
  return <p class="muted">{t("rolloutsUnchecked", { reason: dryRunFailure(error) })}</p>;
}

export type LoadWrites = (signal: AbortSignal) => ConfigWrite[] | Promise<ConfigWrite[]>;

export interface PolicyWarnings {
  /** A confirmation must wait for the warnings. */
  isLoading: boolean;
  notice: JSX.Element;
}

/**
 * Names the rollouts that a change to a policy affects.
 *
 * @param load returns the dialog's writes. It is `undefined` if none of them changes a policy.
 * @param edition changes whenever the writes do
 */
export function usePolicyWarnings(load: LoadWrites | undefined, edition?: unknown): PolicyWarnings {
  const dryRun = async (signal: AbortSignal) => {
    const writes = (await load?.(signal))?.filter((it) => isPolicyKey(it.key)) ?? [];
    return writes.length > 0 ? dryRunPolicyChange(writes, signal) : undefined;
  };
  const { data, error, isLoading } = useQuery(dryRun, [load === undefined, load && edition]);
  return {
    isLoading: isLoading && load !== undefined,
    notice: error === undefined ? <ServerWarnings warnings={data} /> : <RolloutsUnchecked error={error} />,
  };
}
