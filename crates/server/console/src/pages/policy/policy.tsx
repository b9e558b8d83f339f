// The page of a namespace's policy.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { Config } from "../../api/configs.ts";
import { missingPermissionMessage } from "../../api/forbidden.ts";
import { checkPolicy, getPolicy, parsePolicy, policyKey, type PolicyStatus } from "../../api/policy.ts";
import { getMe } from "../../api/server.ts";
import { Alert } from "../../components/alert.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { Page } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { WriteButton } from "../../components/write_controls.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { formatDateTime, t } from "../../i18n.ts";
import { useCan } from "../../permissions.ts";
import { href, namespace } from "../../router.ts";
import { ChangeBanners, useChangeControl } from "../config/change_banners.tsx";
import { configHref } from "../config/links.ts";
import { useConfigEvents, viewConfig } from "../config/live_config.ts";
import { CheckResult } from "./check_result.tsx";
import { PolicyEditor } from "./editor.tsx";
import { FreezeDialog, UnfreezeDialog } from "./freeze.tsx";
import { FreezeBanner } from "./freeze_scope.tsx";
import { FreezesCard, RulesCard, StrategiesCard } from "./tables.tsx";

/** A freeze begins and ends without a change event. */
const POLL_INTERVAL_MS = 30_000;

interface LoadedPolicy {
  status: PolicyStatus;
  config: Config | undefined;
  isReadable: boolean;
}

async function load(id: string, signal: AbortSignal): Promise<LoadedPolicy> {
  const status = await getPolicy(id, signal);
  // Check first, because a denied read would be recorded as a denial.
  const isReadable = !status.exists || ((await getMe(policyKey(id), signal)).key?.includes("r") ?? true);
  const config = status.exists && isReadable ? (await viewConfig(policyKey(id), signal)).live : undefined;
  return { status, config, isReadable };
}

function Summary({ status, config, isReadable }: LoadedPolicy): JSX.Element {
  const policy = isReadable ? config && parsePolicy(config.content) : (status.applicable ?? undefined);
  const check = useQuery(
    async (signal) => config && checkPolicy(namespace.value, config.content, signal),
    [config?.content],
  ).data;
  return (
    <>
      <FreezeBanner status={status} />
      {status.endedPeriods?.map(({ from, until }) => (
        <Alert key={`${from}-${until}`}>{t("freezePeriodEnded", { time: formatDateTime(until) })}</Alert>
      ))}
      {!status.exists && <EmptyState icon="audit" title={t("noPolicy")} text={t("noPolicyText")} />}
      {!isReadable && (
        <Alert tone="neutral">
          {policy
            ? t("policyOnlyApplicable")
            : missingPermissionMessage("r", `${namespace.value}:QUORATE:config/policy.json`)}
        </Alert>
      )}
      {check && <CheckResult error={null} warnings={check.warnings} />}
      {policy !== undefined && <RulesCard policy={policy} />}
      <div class="card-grid">
        <StrategiesCard strategies={status.strategies} />
        {policy !== undefined && <FreezesCard policy={policy} />}
      </div>
    </>
  );
}

export function PolicyPage(): JSX.Element {
  const id = namespace.value;
  const key = policyKey(id);
  const query = useQuery((signal) => load(id, signal), []);
  useConfigEvents(key, query.refetch);
  usePolling(POLL_INTERVAL_MS, query);
  const control = useChangeControl(key).data;
  const mayEdit = useCan(key)("a");
  const [mode, setMode] = useState<"edit" | "freeze" | "unfreeze" | undefined>(undefined);
  const close = () => {
    setMode(undefined);
    query.refetch();
  };
  const { data } = query;
  if (mode === "edit") return <PolicyEditor namespace={id} base={data?.config} onClose={close} />;
  const actions = data && (
    <>
      {data.config !== undefined && (
        <a class="button" href={configHref(key, { tab: "history" })}>
          {t("history")}
        </a>
      )}
      {mayEdit && <WriteButton label={t("freezeAction")} icon="lock" onClick={() => setMode("freeze")} />}
      {mayEdit && data.status.freeze !== null && (
        <WriteButton label={t("unfreeze")} onClick={() => setMode("unfreeze")} />
      )}
      {mayEdit && data.isReadable && (
        <WriteButton
          label={t(data.status.exists ? "policyEdit" : "policyCreate")}
          variant="primary"
          onClick={() => setMode("edit")}
        />
      )}
    </>
  );
  return (
    <Page
      title={t("policyTitle", { namespace: namespaceName(id) })}
      breadcrumb={[{ label: t("navNamespaces"), to: href("namespaces") }]}
      description={t("policyDescription")}
      actions={actions}
    >
      {control && <ChangeBanners configKey={key} control={control} />}
      <LoadState query={query}>{(loaded) => <Summary {...loaded} />}</LoadState>
      {mode === "freeze" && <FreezeDialog namespace={id} onClose={close} />}
      {mode === "unfreeze" && data && <UnfreezeDialog status={data.status} onClose={close} />}
    </Page>
  );
}
