// The config detail page, with content, history and clients tabs.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import type { Config, ConfigKey } from "../../api/configs.ts";
import type { MaskedVersion } from "../../api/masking.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge } from "../../components/badge.tsx";
import { type Fact, Facts, namespaceFact } from "../../components/facts.tsx";
import { lazy } from "../../components/lazy.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { cachedNamespaces, namespaceName } from "../../components/namespace.tsx";
import { Page, Tabs } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { showError, showToast } from "../../components/toast.tsx";
import { author } from "../../display_name.ts";
import { configDraftKey, draftKey, drafts, setDraft, versionOf } from "../../drafts.ts";
import { hasKeys } from "../../formats.ts";
import { formatDateTime, formatRelativeTime, t } from "../../i18n.ts";
import { can, useCan } from "../../permissions.ts";
import { href, listHref, navigate, page, queryParam, updateQuery } from "../../router.ts";
import { ClosestMatch } from "../clients/closest_match.tsx";
import { hasQuorum } from "../../status.ts";
import { ChangeBanners, useChangeControl } from "./change_banners.tsx";
import { ContentTab } from "./content_tab.tsx";
import { DeleteDialog } from "./delete.tsx";
import { DiscardDialog } from "./discard.tsx";
import { GrayBanners } from "./gray_banner.tsx";
import { HistoryTab } from "./history.tsx";
import { configHref } from "./links.ts";
import { type ShownConfig, useLiveConfig } from "./live_config.ts";
import { MaskedContent } from "./masked_content.tsx";
import type { Proposal } from "./proposal.ts";
import { ReviewDialog } from "./publish_review.tsx";
import { RollbackRecovery } from "./redelivery.tsx";
import { hideSecrets, MaskingNotice, reveal } from "./reveal.tsx";
import { RequestedUndo } from "./rollback.tsx";
import { LastRead } from "./usage.tsx";

const ClientsTab = lazy(async () => (await import("../clients.ts")).ClientsTab);
const PromoteToDialog = lazy(async () => (await import("./promote.tsx")).PromoteToDialog);

/** Opens a copy of the config as a new draft, without replacing other drafts of new configs. */
function duplicate(live: Config): void {
  const draft = String(Date.now());
  setDraft(draftKey(live.namespace, "", draft), { ...versionOf(live), to: { group: live.group, id: "" } });
  navigate(href("new", { draft }));
}

function describe(key: ConfigKey, live: Config | MaskedVersion | undefined): Fact[] {
  const facts = [namespaceFact(key.namespace), { label: t("group"), value: key.group }];
  if (live === undefined) return facts;
  const modified = [formatRelativeTime(live.modified), author(live)].filter((part) => part !== "").join(" · ");
  return [
    ...facts,
    { label: t("modifiedAt"), value: <span title={formatDateTime(live.modified)}>{modified}</span> },
    ...(live.md5 === null ? [] : [{ label: t("usageLastRead"), value: <LastRead configKey={key} /> }]),
    ...(live.md5 === null ? [] : [{ label: "MD5", value: live.md5, isCode: true }]),
  ];
}

/** Opens the review on Ctrl+S, and reminds the user of an unpublished draft when they leave the page. */
function useDraftPrompts(key: ConfigKey): void {
  const hasDraft = () => configDraftKey(key) in drafts.peek();
  useEffect(() => {
    const review = (event: KeyboardEvent) => {
      if (event.key.toLowerCase() !== "s" || !(event.ctrlKey || event.metaKey)) return;
      event.preventDefault();
      if (hasDraft() && document.querySelector("dialog[open]") === null) updateQuery({ do: "review" });
    };
    addEventListener("keydown", review);
    return () => {
      removeEventListener("keydown", review);
      // The Changes page already lists the draft.
      if (!hasDraft() || page.peek() === "changes") return;
      showToast(t("draftKept", { name: key.id }), { text: t("openDraft"), act: () => navigate(configHref(key)) });
    };
  }, []);
}

/** The review dialog that the `do` parameter requests. */
function RequestedReview({
  configKey,
  onPublished,
}: {
  configKey: ConfigKey;
  onPublished: () => void;
}): JSX.Element | null {
  const name = configDraftKey(configKey);
  const [proposal, setProposal] = useState<Proposal | undefined>(() => {
    if (queryParam("do") === "gray") return { kind: "startGray" };
    return name in drafts.peek() ? { kind: "publish" } : undefined;
  });
  const close = () => updateQuery({ do: "" });
  useEffect(() => {
    if (proposal === undefined) close();
  }, []);
  if (proposal === undefined) return null;
  const startGray = () => setProposal({ kind: "startGray" });
  return (
    <ReviewDialog
      configKey={configKey}
      proposal={proposal}
      onStartGray={startGray}
      onPublished={onPublished}
      onClose={close}
    />
  );
}

const TABS = ["content", "history", "clients"] as const;

export function ConfigPage({ configKey }: { configKey: ConfigKey }): JSX.Element {
  const { group, id } = configKey;
  const query = useLiveConfig(configKey);
  const [dialog, setDialog] = useState<"delete" | "discard" | "promote" | undefined>(undefined);
  const close = () => setDialog(undefined);
  useDraftPrompts(configKey);
  const name = configDraftKey(configKey);
  const hasDraft = name in drafts.value;
  const may = useCan(configKey);
  const tabs = TABS.filter((it) => it !== "clients" || may("r"));
  const tab = tabs.find((it) => it === queryParam("tab")) ?? "content";
  const control = useChangeControl(configKey).data;
  const { live, masked, masking, isHidden = false } = query.data ?? {};
  const current = live ?? masked;
  const isEncrypted = masked?.hasEncryptedDataKey ?? Boolean(live?.encryptedDataKey);
  const isProtected = Boolean(control?.policy?.approvals) || Boolean(control?.policy?.strategy);
  const isLocked = control?.rollouts.some((it) => it.state !== "pending") === true;
  const isStale = query.data?.isStale === true || !hasQuorum.value;
  const isPermitted = may("w");
  const mayWrite = isPermitted && !isStale;
  const mayEdit = mayWrite && !isEncrypted;
  // Read permission on the target is enough to download the result of a promotion.
  const targets = cachedNamespaces.value
    .map((it) => it.id)
    .filter((namespace) => namespace !== configKey.namespace && can("r", { namespace, kind: "configs" }));
  const leave = () => {
    setDraft(name, undefined);
    navigate(listHref("configs"));
  };
  const actions = (
    <>
      {hasDraft && (
        <button type="button" class="button danger-outline" onClick={() => setDialog("discard")}>
          {t("discardDraft")}
        </button>
      )}
      {current && mayWrite && !hasDraft && (
        <button type="button" class="button danger-outline" onClick={() => setDialog("delete")}>
          {t("remove")}
        </button>
      )}
      {live && mayEdit && !hasDraft && (
        <button type="button" class="button" onClick={() => duplicate(live)}>
          {t("duplicateConfig")}
        </button>
      )}
      {current && hasKeys(current) && may("r") && targets.length > 0 && !isEncrypted && !isStale && !hasDraft && (
        <button type="button" class="button" onClick={() => setDialog("promote")}>
          {t("promoteTo")}
        </button>
      )}
      {current && mayEdit && may("r") && !isProtected && !isLocked && (
        <button type="button" class="button" onClick={() => updateQuery({ do: "gray" })}>
          {t("grayStart")}
        </button>
      )}
      {hasDraft && (
        <button
          type="button"
          class="button primary"
          title="Ctrl+S"
          disabled={!mayWrite}
          onClick={() => updateQuery({ do: "review" })}
        >
          {t("reviewDraft")}
        </button>
      )}
    </>
  );
  const content = (shown: ShownConfig) => {
    if (tab === "history") return <HistoryTab configKey={configKey} shown={shown} mayWrite={mayWrite} />;
    if (tab === "clients") return <ClientsTab configKey={configKey} />;
    if (masked !== undefined) return <MaskedContent version={masked} />;
    if (live !== undefined || (hasDraft && !isHidden))
      return <ContentTab configKey={configKey} live={live} mayWrite={mayEdit} />;
    return (
      <EmptyState
        title={t("configNotFound")}
        text={t("configNotFoundText", { name: id, group, namespace: namespaceName(configKey.namespace) })}
      >
        {may("r") && <ClosestMatch kind="config" namespace={configKey.namespace} group={group} name={id} />}
        <a class="button" href={configHref(configKey, { tab: "history" })}>
          {t("viewHistory")}
        </a>
        {mayWrite && (
          <a class="button" href={href("new", { group, id })}>
            {t("create")}
          </a>
        )}
      </EmptyState>
    );
  };
  return (
    <Page
      title={id}
      breadcrumb={[{ label: t("navConfigs"), to: listHref("configs") }]}
      badges={
        <>
          {hasDraft && <Badge tone="info">{t("draft")}</Badge>}
          {isProtected && (
            <Badge tone="neutral">{t(control?.policy?.approvals ? "approvalRequired" : "rolloutRequired")}</Badge>
          )}
          {current && !isPermitted && <Badge tone="neutral">{t("configReadOnly")}</Badge>}
        </>
      }
      description={<Facts facts={describe(configKey, current)} isInline />}
      actions={actions}
      tabs={
        <Tabs
          tabs={tabs.map((it) => ({ id: it, label: t(it === "clients" ? "navClients" : it) }))}
          current={tab}
          keep={{ group, id }}
        />
      }
      isFilled={tab !== "clients"}
      class="config-page"
    >
      {isStale && query.data && (
        <Alert tone="warn" title={t("possiblyStale")}>
          {t("possiblyStaleText")}
        </Alert>
      )}
      <RollbackRecovery />
      {control && <ChangeBanners configKey={configKey} control={control} />}
      {query.data && <GrayBanners configKey={configKey} mayWrite={mayWrite} onChanged={query.refetch} />}
      {masking?.isMasked && tab !== "clients" && (
        <MaskingNotice
          isRevealed={!isHidden}
          mayReveal={masking.mayReveal}
          isEditable={mayEdit && tab === "content"}
          onToggle={() => (isHidden ? void reveal([configKey]).catch(showError) : hideSecrets())}
        />
      )}
      {isEncrypted && isPermitted && tab === "content" && (
        <Alert tone="neutral" title={t("clientEncryptedTitle")}>
          {t("clientEncryptedText")}
        </Alert>
      )}
      {dialog === "delete" && current && <DeleteDialog configs={[current]} onDeleted={leave} onClose={close} />}
      {dialog === "promote" && current && <PromoteToDialog source={current} targets={targets} onClose={close} />}
      {dialog === "discard" && <DiscardDialog draftKey={name} onClose={close} />}
      {queryParam("do") !== "" && isPermitted && (
        <RequestedReview key={queryParam("do")} configKey={configKey} onPublished={query.refetch} />
      )}
      <RequestedUndo />
      <LoadState query={query}>{content}</LoadState>
    </Page>
  );
}
